//! No command sends a password beyond loopback without TLS, unless the user allows it.
//!
//! The address 0.0.0.0 is not loopback by its name, and leads to the test's own broker.

use std::process::Output;

use crate::process::*;
use crate::security::{BOOTSTRAP, PASSWORD, Site};

fn run(site: &Site, line: &str) -> Output {
    let mut command = seedlog();
    command.env("XDG_CONFIG_HOME", &site.0).current_dir(&site.0);
    output_of(command.args(words(line)))
}

#[track_caller]
fn assert_needs_insecure(site: &Site, line: &str) {
    let refusal = failed(&run(site, line));
    assert!(refusal.contains("in clear text"), "{refusal}");
    let allowed = run(site, &format!("{line} --insecure"));
    assert!(allowed.status.success(), "{allowed:?}");
}

fn beyond_loopback(address: &str) -> String {
    address.replace("127.0.0.1", "0.0.0.0")
}

#[test]
fn plain_and_a_new_password_need_tls_or_insecure() {
    let site = Site::new("clear-kafka");
    let broker = site.start("sasl=PLAIN+SCRAM-SHA-512", BOOTSTRAP);
    let login = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.username=admin\nsasl.password={PASSWORD}\nsasl.mechanism"
    );
    site.write("plain", &format!("{login}=PLAIN"));
    site.write("scram", &format!("{login}=SCRAM-SHA-512"));
    site.write("allowed", &format!("{login}=PLAIN\ninsecure=true"));
    let far = format!("-b {} --command-config", beyond_loopback(&broker.address));
    assert_needs_insecure(&site, &format!("topic ls {far} plain"));
    assert_needs_insecure(
        &site,
        &format!("user set ann --password-file password {far} scram"),
    );
    for line in [
        format!("topic ls {far} scram"),
        format!("topic ls {far} allowed"),
        format!("topic ls -b {} --command-config plain", broker.address),
    ] {
        assert!(run(&site, &line).status.success(), "{line}");
    }
}

#[test]
fn a_login_for_the_registry_needs_tls_or_insecure() {
    let site = Site::new("clear-registry");
    let broker = start(&site.0.join("data"));
    let url = broker.banner.split("schema registry: ").nth(1);
    let url = beyond_loopback(url.and_then(|it| it.lines().next()).expect("printed"));
    site.write("basic", "basic.auth.user.info=a:b");
    site.write("token", "bearer.auth.token=t");
    for login in [
        format!("{url} --command-config basic"),
        format!("{url} --command-config token"),
        url.replace("://", "://a:b@"),
    ] {
        assert_needs_insecure(&site, &format!("schema ls --registry {login}"));
    }
    let profile = format!(
        "profile set p -b {} --user ann --password-file password",
        broker.address
    );
    assert_needs_insecure(&site, &format!("{profile} --registry {url}"));
    for line in [
        format!("schema ls --registry {url}"),
        "schema ls --profile p".into(),
    ] {
        assert!(run(&site, &line).status.success(), "{line}");
    }
}
