//! Logs logins, failed logins and missing rights. Equal events within a second share a line.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use seedlog_core::api::{
    ACL_ANY, ACL_MATCH, AclBinding, AclOperation, AclPatternType, AclPermission, AclResourceType,
};
use seedlog_core::config::ClientListener;
use seedlog_core::contract::{Audit, AuditEvent, Denial, Origin};
use seedlog_core::ids::NodeId;
use seedlog_core::sasl::Mechanism;
use tracing::Level;

use crate::logging::audit_file;
use crate::logging::line::{Line, shortened};

const WINDOW: Duration = Duration::from_secs(1);
/// The most distinct lines of one kind that a shard logs in a [`WINDOW`].
const DISTINCT_MAX: usize = 200;

/// Describes an ACL or a filter, such as `ALLOW User:a from * READ TOPIC:PREFIXED:logs`.
pub fn acl_text(acl: &AclBinding) -> String {
    let other = |code| match code {
        ACL_ANY => "ANY",
        ACL_MATCH => "MATCH",
        _ => "UNKNOWN",
    };
    format!(
        "{} {} from {} {} {}:{}:{}",
        AclPermission::from_code(acl.permission_type)
            .map_or(other(acl.permission_type), AclPermission::name),
        shortened(&acl.principal),
        shortened(&acl.host),
        AclOperation::from_code(acl.operation).map_or(other(acl.operation), AclOperation::name),
        AclResourceType::from_code(acl.resource_type)
            .map_or(other(acl.resource_type), AclResourceType::name),
        AclPatternType::from_code(acl.pattern_type)
            .map_or(other(acl.pattern_type), AclPatternType::name),
        shortened(&acl.resource_name),
    )
}

fn denial(api: &str, is_enforced: bool, denial: &Denial) -> Line {
    let (verdict, text) = if is_enforced {
        ("denied", "denied a request")
    } else {
        (
            "would_deny",
            "allowed a request that the mode enforce would deny",
        )
    };
    let resource = format!(
        "{}:{}",
        denial.resource_type.name(),
        shortened(&denial.name)
    );
    Line::event(Level::INFO, "access_denied", text)
        .with("api", api)
        .with("operation", denial.operation.name())
        .with("resource", resource)
        .with("verdict", verdict)
        .with("rule", denial.rule.as_ref().map_or("none".into(), acl_text))
}

/// The lines of one kind in the current window, each with the number of its repeats.
#[derive(Default)]
struct Window {
    lines: BTreeMap<String, (Line, u64)>,
    suppressed: u64,
}

impl Window {
    /// Counts a line, and returns it if it is to be logged now.
    fn add(&mut self, line: Line) -> Option<Line> {
        let key = line.text("");
        if let Some((_, repeats)) = self.lines.get_mut(&key) {
            *repeats += 1;
        } else if self.lines.len() == DISTINCT_MAX {
            self.suppressed += 1;
        } else {
            self.lines.insert(key, (line.clone(), 0));
            return Some(line);
        }
        None
    }

    /// Ends the window. Returns the lines that account for the events which were not logged.
    fn end(&mut self, label: Option<NodeId>) -> Vec<Line> {
        let Window { lines, suppressed } = std::mem::take(self);
        let repeated = lines.into_values().filter(|it| it.1 > 0);
        let mut lines = Vec::from_iter(repeated.map(|(line, count)| line.with("repeats", count)));
        if suppressed > 0 {
            let line = Line::event(
                Level::WARN,
                "audit_suppressed",
                "too many distinct audit events in one second",
            );
            lines.push(line.with("count", suppressed).of(label));
        }
        lines
    }
}

/// The audit events of one shard.
pub struct AuditLog {
    label: Option<NodeId>,
    listeners: Vec<String>,
    /// For logins, failed logins and denials, so that a flood of one kind hides no other.
    windows: [Rc<RefCell<Window>>; 3],
}

impl AuditLog {
    /// See [`Line::of`] for `label`.
    pub fn new(label: Option<NodeId>, listeners: &[ClientListener]) -> AuditLog {
        let listeners = listeners.iter().map(|it| it.name.clone()).collect();
        AuditLog {
            label,
            listeners,
            windows: Default::default(),
        }
    }

    /// Logs or counts an event.
    pub fn log(&self, audit: &Audit) {
        let [logins, failures, denied] = &self.windows;
        match &audit.event {
            AuditEvent::Login {
                mechanism,
                is_renewal,
            } => {
                let again = if *is_renewal { " again" } else { "" };
                let line = Line::event(Level::INFO, "login", format!("a client logged in{again}"))
                    .with(
                        "mechanism",
                        mechanism.map_or("certificate", Mechanism::name),
                    );
                self.add(logins, audit, line);
            }
            AuditEvent::LoginFailed {
                mechanism,
                user,
                why,
            } => {
                let line = Line::event(
                    Level::WARN,
                    "login_failed",
                    format!("a login failed: {why}"),
                )
                .with("mechanism", mechanism.map(Mechanism::name))
                .with("user", user.as_deref().map(shortened));
                self.add(failures, audit, line);
            }
            AuditEvent::Denied {
                api,
                is_enforced,
                denials,
                omitted,
            } => {
                for (number, it) in (1..).zip(denials) {
                    let omitted = (number == denials.len() && *omitted > 0).then_some(*omitted);
                    self.add(
                        denied,
                        audit,
                        denial(api, *is_enforced, it).with("omitted", omitted),
                    );
                }
            }
            _ => {}
        }
    }

    fn add(&self, window: &Rc<RefCell<Window>>, audit: &Audit, line: Line) {
        if window.borrow().lines.is_empty() {
            let (window, label) = (window.clone(), self.label);
            tokio::task::spawn_local(async move {
                tokio::time::sleep(WINDOW).await;
                window
                    .borrow_mut()
                    .end(label)
                    .into_iter()
                    .for_each(audit_file::write);
            });
        }
        let line = line
            .with("principal", audit.identity.principal.as_str())
            .with(
                "client_address",
                audit.identity.address.map(|it| it.to_string()),
            )
            .with(
                "listener",
                match audit.listener {
                    Origin::PROXIED => Some("http".into()),
                    index => self.listeners.get(index).cloned(),
                },
            );
        if let Some(line) = window.borrow_mut().add(line.of(self.label)) {
            audit_file::write(line);
        }
    }

    /// Logs the counts of the current windows, before the shard ends.
    pub fn flush(&self) {
        let lines = self
            .windows
            .iter()
            .flat_map(|it| it.borrow_mut().end(self.label));
        lines.for_each(audit_file::write);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_event_is_logged_or_counted() {
        let mut window = Window::default();
        let events = [0, 0].into_iter().chain(0..DISTINCT_MAX + 5);
        let logged = events.filter_map(|it| window.add(Line::plain(Level::INFO, it.to_string())));
        assert_eq!(logged.count(), DISTINCT_MAX);
        let counts = String::from_iter(window.end(None).iter().map(|it| it.text("T")));
        assert!(
            counts.starts_with("T  INFO 0  repeats=2\n") && counts.ends_with("count=5\n"),
            "{counts}"
        );
        assert!(window.end(None).is_empty());
    }
}
