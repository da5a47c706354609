//! Tests of `seedlog dev --secure`, and of a broker that uses its files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;

use crate::process::*;

/// Runs a command with the generated settings.
fn as_admin(broker: &Broker, data: &Path, command: &str, input: &str) -> String {
    let settings = data.join("secure/client.properties").display().to_string();
    let args = [words(command), vec!["--command-config", &settings]].concat();
    client_with(broker, &args, input.as_bytes())
}

fn error_without_login(broker: &Broker) -> String {
    let out = output_of(seedlog().args(["topic", "create", "b", "-b", &broker.address]));
    String::from_utf8_lossy(&out.stderr).into()
}

#[test]
fn the_files_are_private_and_outlast_a_restart() {
    // Java's properties must escape this name.
    let data = scratch_dir("secure å\\n");
    let mut broker = started(dev(&data).arg("--secure"));
    as_admin(&broker, &data, "produce a", "kept\n");
    assert!(as_admin(&broker, &data, "acl mode", "").contains("enforce"));
    assert!(error_without_login(&broker).contains("expects TLS"));
    let files = contents(&data.join("secure"));
    assert_eq!(files.len(), 6);
    for path in files.keys() {
        let mode = fs::metadata(path).expect("a file").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{path:?}");
    }
    let second = failed(&output_of(dev(&data).arg("--secure")));
    assert!(
        second.contains(&broker.process.id().to_string()),
        "{second}"
    );
    as_admin(&broker, &data, "user set admin", "another");
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let checked = output_of(seedlog().arg("check").arg(&data)).stdout;
    let checked = String::from_utf8_lossy(&checked);
    assert!(
        checked.contains("damaged=0 records=1 "),
        "ACLs hide nothing offline: {checked}"
    );

    let broker = started(dev(&data).arg("--secure"));
    assert!(
        contents(&data.join("secure")) == files,
        "a file has changed"
    );
    assert_eq!(
        as_admin(&broker, &data, "consume a --until-end", ""),
        "kept\n"
    );
    assert!(as_admin(&broker, &data, "acl mode", "").contains("enforce"));
    as_admin(
        &broker,
        &data,
        "acl add --allow ANONYMOUS --consumer --topic a --group g",
        "",
    );
    drop(broker);

    let mut broker = started(dev(&data).stderr(Stdio::piped()));
    assert!(error_without_login(&broker).contains("AUTHORIZATION_FAILED"));
    // A consumer may describe the partitions, but not the configs.
    let described = crate::operate::tried(&broker, "topic describe a");
    assert!(
        String::from_utf8_lossy(&described.stdout).contains(" end=1"),
        "{described:?}"
    );
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let log = std::io::read_to_string(broker.process.stderr.take().expect("piped"));
    assert!(log.expect("text").contains("add --secure"));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn three_brokers_share_the_certificate_and_an_edited_password() {
    let data = scratch_dir("secure-three");
    fs::create_dir_all(data.join("secure")).expect("made");
    fs::write(data.join("secure/admin.password"), "a \"b\\å\n").expect("written");
    let broker = started(dev(&data).args(words("--secure --brokers 3 --shards 1")));
    as_admin(&broker, &data, "topic create a --partitions 3", "");
    for partition in 0..3 {
        as_admin(
            &broker,
            &data,
            &format!("produce a --partition {partition}"),
            "x\n",
        );
    }
    assert_eq!(
        as_admin(&broker, &data, "consume a --until-end", ""),
        "x\nx\nx\n"
    );
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_foreign_directory_and_an_open_listener_are_refused() {
    let data = scratch_dir("secure-foreign");
    fs::create_dir(&data).expect("made");
    fs::write(data.join("thesis"), "").expect("written");
    let output = failed(&output_of(dev(&data).arg("--secure")));
    assert!(
        output.contains("is not empty") && !data.join("secure").exists(),
        "{output}"
    );
    let out = output_of(dev(&data).args(words("--secure --listener a://127.0.0.1:0")));
    assert!(String::from_utf8_lossy(&out.stderr).contains("cannot be used with"));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_kafka_config_serves_the_same_certificate_and_login() {
    let data = scratch_dir("secure-kafka");
    assert_eq!(
        stop(&mut started(dev(&data).arg("--secure")), "-TERM"),
        Some(0)
    );
    let text = "log.dirs=kafka\nlisteners=SASL_SSL://127.0.0.1:0\nsasl.enabled.mechanisms=SCRAM-SHA-512\n\
                ssl.keystore.type=PEM\nssl.keystore.location=secure/broker.pem";
    fs::write(data.join("server.properties"), text).expect("written");
    let flags = "start --config server.properties --format-if-empty --shards 1 --journal-initial-bytes 128KiB \
                 --bootstrap-user admin --bootstrap-password-file secure/admin.password";
    let broker = started(seedlog().args(words(flags)).current_dir(&data));
    as_admin(&broker, &data, "topic create a", "");
    assert!(error_without_login(&broker).contains("expects TLS"));
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_secured_kafka_config_gets_no_open_listener_by_accident() {
    let data = scratch_dir("secure-only");
    fs::create_dir(&data).expect("made");
    let (secured, mixed) = (
        "SSL://127.0.0.1:0",
        "SSL://127.0.0.1:0,PLAINTEXT://127.0.0.1:0",
    );
    let controller = "CONTROLLER://127.0.0.1:1";
    let (added, default) = ("would add one without security", "add a secured --listener");
    // A start that passes the check of the listeners fails at a later one, before it binds a port.
    let (no_certificate, long_rack) = ("broker.pem: No such file", "--rack must be at most");
    for (listeners, flags, variable, cause) in [
        (secured, "--listen 127.0.0.1:0", "", added),
        (secured, "--advertise a:1", "", added),
        (secured, "", "127.0.0.1:0", added),
        (secured, "", "", no_certificate),
        (mixed, "--listen 127.0.0.1:0", "", no_certificate),
        (controller, "", "", default),
        (
            controller,
            "--listener a://127.0.0.1:0 --advertise a:1",
            "",
            default,
        ),
        (controller, "--listener a://127.0.0.1:0", "", long_rack),
        (controller, "", "127.0.0.1:0", long_rack),
    ] {
        let keystore = if listeners == controller {
            ""
        } else {
            "ssl.keystore.location=secure/broker.pem"
        };
        let text = format!(
            "listeners={listeners}\nlistener.security.protocol.map=CONTROLLER:SSL\n{keystore}"
        );
        fs::write(data.join("server.properties"), text).expect("written");
        let line = format!(
            "start --config server.properties --cluster-key-file key --rack {} {flags}",
            "r".repeat(256)
        );
        let mut command = seedlog();
        command
            .args(line.split_whitespace())
            .env("SEEDLOG_LISTEN", variable);
        let output = output_of(command.current_dir(&data).stdin(Stdio::null()));
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains(cause), "{listeners} {flags}: {error}");
    }
    fs::remove_dir_all(&data).expect("removed");
}
