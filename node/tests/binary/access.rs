//! Tests of `seedlog user`, `seedlog acl` and `seedlog quota`, and of mistakes in `--command-config`.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::process::Stdio;

use rustix::pty::{self, OpenptFlags};
use serde_json::{Value, json};

use crate::operate::{run, tried};
use crate::process::*;

fn with_broker(name: &str, test: impl FnOnce(&Broker)) {
    let data = scratch_dir(name);
    test(&start(&data));
    fs::remove_dir_all(&data).expect("removed");
}

pub fn json_of(broker: &Broker, line: &str) -> Value {
    serde_json::from_str(&run(broker, &format!("{line} -o json"))).expect("JSON")
}

#[track_caller]
pub fn assert_fails(broker: &Broker, line: &str, code: i32, cause: &str) {
    let out = tried(broker, line);
    let error = String::from_utf8_lossy(&out.stderr);
    assert!(
        out.status.code() == Some(code) && error.contains(cause),
        "{line}: {out:?}"
    );
}

#[test]
fn users_are_set_listed_and_deleted() {
    with_broker("users", |broker| {
        client_with(broker, &words("user set bob"), b"secret\n");
        let one = [
            "user",
            "set",
            "al\tice",
            "--mechanism",
            "scram-sha-512",
            "--iterations",
            "5000",
        ];
        client_with(broker, &one, b"secret");
        let listed =
            "al\\tice\tSCRAM-SHA-512\t5000\nbob\tSCRAM-SHA-256\t4096\nbob\tSCRAM-SHA-512\t4096\n";
        assert_eq!(run(broker, "user ls"), listed);
        client(broker, &["user", "delete", "al\tice"]);
        run(broker, "user rm bob --mechanism SCRAM-SHA-256");
        let left = json!([{"name": "bob", "credentials": [{"mechanism": "SCRAM-SHA-512", "iterations": 4096}]}]);
        assert_eq!(json_of(broker, "user ls"), left);
        assert_fails(broker, "user delete carol", 1, "RESOURCE_NOT_FOUND");
        assert_fails(
            broker,
            "user set a --password-file /dev/null",
            1,
            "is empty",
        );
        assert_fails(
            broker,
            "user set a --password-file /dev/zero",
            1,
            "larger than",
        );
        assert_fails(broker, "user set a --iterations 1", 2, "4096 to 16384");
    });
}

#[test]
fn a_terminal_does_not_show_the_password() {
    with_broker("password", |broker| {
        for (typed, wanted) in [
            ("hunter2\nhunter3\n", "passwords differ"),
            ("hunter2\nhunter2\n", "set the password"),
        ] {
            let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
            let mut master = File::from(pty::openpt(flags).expect("a terminal"));
            pty::unlockpt(&master).expect("unlocked");
            let name = pty::ptsname(&master, Vec::new()).expect("a name");
            let open = || {
                Stdio::from(
                    rustix::fs::open(&name, flags.into(), rustix::fs::Mode::empty())
                        .expect("opened"),
                )
            };
            let process = (seedlog().args(["user", "set", "a", "-b", &broker.address]))
                .stdin(open())
                .stdout(open())
                .stderr(open())
                .spawn()
                .expect("run");
            let _watched = watch(&process);
            master
                .read_exact(&mut [0; "Password: ".len()])
                .expect("a prompt");
            master.write_all(typed.as_bytes()).expect("typed");
            let mut shown = String::new();
            // A terminal that its last user has closed gives an error instead of an end.
            let _ = master.read_to_string(&mut shown);
            ended(process);
            assert!(
                shown.contains(wanted) && !shown.contains("hunter"),
                "{shown}"
            );
        }
    });
}

#[test]
fn acls_are_added_listed_and_deleted() {
    with_broker("acls", |broker| {
        assert_eq!(run(broker, "acl mode"), "off\n");
        assert_fails(broker, "acl ls", 1, "seedlog acl mode log");
        assert_fails(
            broker,
            "acl enforce --super-user a",
            1,
            "seedlog acl mode log",
        );
        run(broker, "acl mode log");
        assert_eq!(json_of(broker, "acl mode"), json!({"mode": "log"}));
        run(
            broker,
            "acl add --allow al --consumer --topic logs. --group g --prefixed",
        );
        run(
            broker,
            "acl add --allow User:bo --producer --topic logs.a --transactional-id x",
        );
        run(
            broker,
            "acl add --deny bo --cluster --operation AlterConfigs --host 127.0.0.9",
        );
        let of_al = "ALLOW\tUser:al\tREAD\tTOPIC\tPREFIXED\tlogs.\t*\nALLOW\tUser:al\tDESCRIBE\tTOPIC\tPREFIXED\tlogs.\t*\n\
                     ALLOW\tUser:al\tREAD\tGROUP\tPREFIXED\tg\t*\n";
        assert_eq!(run(broker, "acl ls --principal al"), of_al);
        let count = |line| run(broker, line).lines().count();
        assert_eq!(
            [
                count("acl ls"),
                count("acl ls --topic logs.a"),
                count("acl ls --allow bo")
            ],
            [9, 5, 5]
        );
        for (line, code, cause) in [
            ("acl delete", 2, "every ACL"),
            ("acl delete --prefixed", 2, "--prefixed needs"),
            ("acl delete --topic logs.", 1, "no ACL matches"),
            ("acl add --topic t --operation read", 2, "name a principal"),
            ("acl add --allow a --operation read", 2, "name a resource"),
            ("acl add --allow a --topic t", 2, "name the operations"),
            (
                "acl add --allow a --topic t --group g --producer",
                2,
                "goes with",
            ),
            (
                "acl add --allow a --topic t --operation read --host nonsense",
                1,
                "INVALID_REQUEST",
            ),
        ] {
            assert_fails(broker, line, code, cause);
        }
        let denial = json!({
            "permission": "DENY", "principal": "User:bo", "operation": "ALTER_CONFIGS", "resource": "CLUSTER",
            "pattern": "LITERAL", "name": "kafka-cluster", "host": "127.0.0.9",
        });
        assert_eq!(
            json_of(broker, "acl delete --deny bo"),
            json!({"deleted": [denial]})
        );
        run(broker, "acl delete --principal bo");
        assert_eq!(run(broker, "acl ls"), of_al);
    });
}

#[test]
fn enforce_shows_who_has_access_and_changes_nothing_without_execute() {
    with_broker("enforce", |broker| {
        run(broker, "acl mode log");
        assert_fails(broker, "acl enforce", 1, "no superuser");
        assert_fails(broker, "acl mode enforce", 2, "seedlog acl enforce");
        client_with(broker, &words("user set stranger"), b"secret");
        run(broker, "acl super-users old older");
        run(broker, "acl add --allow guest --cluster --operation all");
        let shown = run(broker, "acl enforce --super-user admin");
        for wanted in [
            "stranger\t",
            "now:\nUser:old\nUser:older\n",
            "afterwards:\nUser:admin\n",
            "User:guest\tALL",
            "--execute",
        ] {
            assert!(shown.contains(wanted), "{shown}");
        }
        assert_fails(
            broker,
            "acl enforce --super-user admin --execute",
            1,
            "has logged in",
        );
        assert_eq!(run(broker, "acl mode"), "log\n");
        assert_eq!(
            json_of(broker, "acl super-users"),
            json!(["User:old", "User:older"])
        );
        run(broker, "acl super-users --clear");
        assert_eq!(run(broker, "acl super-users"), "");
    });
}

#[test]
fn quotas_are_set_listed_and_deleted() {
    with_broker("quotas", |broker| {
        run(
            broker,
            "quota set --user al --producer-byte-rate 10MB --consumer-byte-rate 1KiB",
        );
        run(
            broker,
            "quota set --user al --client-defaults --consumer-byte-rate 7",
        );
        run(
            broker,
            "quota set --ip 127.0.0.9 --connection-creation-rate 20",
        );
        let of_al = "user=al\tconsumer_byte_rate\t1024\nuser=al\tproducer_byte_rate\t10000000\n\
                     user=al, default client-id\tconsumer_byte_rate\t7\n";
        assert_eq!(run(broker, "quota ls --user al"), of_al);
        run(broker, "quota delete --user al --consumer-byte-rate");
        assert_eq!(run(broker, "quota ls").lines().count(), 3);
        run(broker, "quota delete --user al");
        run(broker, "quota delete --ip 127.0.0.9");
        let left = json!([{"entity": {"user": "al", "client-id": null}, "quotas": {"consumer_byte_rate": 7}}]);
        assert_eq!(json_of(broker, "quota ls"), left);
        assert_fails(broker, "quota delete --user al", 1, "no such quota");
        assert_fails(broker, "quota delete", 2, "whose quota");
        assert_fails(
            broker,
            "quota set --user a --producer-byte-rate 0",
            2,
            "above 0",
        );
        assert_fails(
            broker,
            "quota set --user a --connection-creation-rate 1",
            1,
            "INVALID_REQUEST",
        );
    });
}

#[test]
fn a_command_config_that_does_not_fit_gets_advice() {
    with_broker("misfit", |broker| {
        let files = scratch_dir("misfit-files");
        fs::create_dir(&files).expect("made");
        let (config, store) = (files.join("config"), files.join("store"));
        let line = format!("--command-config {} topic ls", config.display());
        assert_fails(broker, &line, 2, "No such file");
        let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b";
        fs::write(&config, login).expect("written");
        assert_fails(broker, &line, 1, "takes no SASL login");
        fs::write(
            &config,
            format!(
                "security.protocol=SSL\nssl.truststore.location={}",
                store.display()
            ),
        )
        .expect("written");
        for (bytes, cause) in [
            (&b"\xfe\xed\xfe\xed"[..], "keytool -importkeystore"),
            (b"\x30\x82\x01\x00", "openssl pkcs12"),
            (b"text", "no PEM certificate"),
        ] {
            fs::write(&store, bytes).expect("written");
            assert_fails(broker, &line, 2, cause);
        }
        fs::remove_dir_all(&files).expect("removed");
    });
}
