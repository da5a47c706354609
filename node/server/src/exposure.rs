//! Warns at the start of what a broker leaves unprotected.

use seedlog_base::logging::line::Line;
use seedlog_core::image::AuthorizerMode;
use tracing::Level;

use crate::options::Options;

fn warn(options: &Options, event: &str, text: impl Into<String>) {
    Line::event(Level::WARN, event, text)
        .of(options.label())
        .log();
}

fn has_login(options: &Options) -> bool {
    options.listeners.iter().any(|it| it.has_login())
}

/// Describes the listeners that other hosts can reach without a login or without TLS.
fn open_listeners(options: &Options) -> Vec<String> {
    let reachable = options
        .listeners
        .iter()
        .filter(|it| !it.listen.is_loopback());
    Vec::from_iter(reachable.filter_map(|it| {
        let lacks = match (it.has_login(), it.has_tls) {
            (true, true) => return None,
            (true, false) => "no TLS",
            (false, true) => "no login",
            (false, false) => "no login and no TLS",
        };
        Some(format!("listener {} at {} has {lacks}", it.name, it.listen))
    }))
}

/// Logs the warnings that follow from the flags alone.
pub fn warn_of_flags(options: &Options) {
    if options
        .listeners
        .iter()
        .any(|it| it.name == "registry" && it.http.is_none())
    {
        let text = "the listener registry speaks Kafka's protocol; add ?registry to serve the schema registry there";
        warn(options, "registry_off", text);
    }
    let open = open_listeners(options);
    if !open.is_empty() {
        warn(
            options,
            "open_listeners",
            format!("{}; let only trusted hosts connect", open.join(", ")),
        );
    }
    let has_credentials = has_login(options) || options.bootstrap_user.is_some();
    if has_credentials && options.with_peers().is_some_and(|it| !it.me.offers_tls()) {
        let text = "TLS between nodes is off, so credentials and records cross the network in clear text; see --peer-tls";
        warn(options, "peer_tls_off", text);
    }
    if let Some(address) = options.metrics.filter(|it| !it.ip().is_loopback()) {
        let text = format!(
            "the metrics at {address} have no login and no TLS, and name topics and groups; let only trusted hosts connect"
        );
        warn(options, "open_metrics", text);
    }
}

/// Warns if clients must log in, but may then do everything.
pub fn warn_of_mode(options: &Options, mode: AuthorizerMode) {
    if has_login(options) && mode != AuthorizerMode::Enforce {
        let text = format!(
            "a listener has a login, but authorizer.mode is {}, so every client may do everything; see `seedlog acl enforce`",
            mode.name()
        );
        warn(options, "acls_not_enforced", text);
    }
}
