//! Tests of logins, the first superuser, the audit log, quotas and the connection limits.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::sasl::{ClientLogin, Mechanism, SaslClient, ScramHash};
use seedlog_core::secret::Secret;
use seedlog_net::client::Connection;
use seedlog_net::records::{self, Record};

use crate::cluster::member;
use crate::process::*;

pub const PASSWORD: &str = "correct horse";
pub const SCRAM: Mechanism = Mechanism::Scram(ScramHash::Sha256);
const SASL: &str = "sasl=SCRAM-SHA-256+SCRAM-SHA-512+PLAIN";

/// A directory for a broker's data, its log and its secrets.
pub struct Site(pub PathBuf);

impl Drop for Site {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Site {
    pub fn new(name: &str) -> Site {
        let site = Site(scratch_dir(name));
        fs::create_dir(&site.0).expect("made");
        site.write("password", &format!("{PASSWORD}\r\n"));
        site
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.0.join(name), text).expect("written");
    }

    /// A broker whose only listener has these options.
    pub fn command(&self, options: &str, more: &str) -> Command {
        let mut command = seedlog();
        let line = format!(
            "start --shards 2 --journal-initial-bytes 128KiB --listener a://127.0.0.1:0?{options} {more}"
        );
        command.args(line.split_whitespace()).current_dir(&self.0);
        command
    }

    pub fn start(&self, options: &str, more: &str) -> Broker {
        let log = File::create(self.0.join("log")).expect("created");
        started(self.command(options, more).stderr(log))
    }

    /// Waits for a line with these words, and returns the whole log.
    pub fn logged(&self, words: &[&str]) -> String {
        let has_line = |log: &str| {
            log.lines()
                .any(|line| words.iter().all(|it| line.contains(it)))
        };
        until(
            || fs::read_to_string(self.0.join("log")).expect("a log"),
            has_line,
        )
    }

    pub fn metrics(&self) -> String {
        let log = self.logged(&["metrics are at"]);
        let (_, url) = log.split_once("metrics are at http://").expect("logged");
        let (address, _) = url.split_once('/').expect("a path");
        crate::metrics::get(address, "/metrics")
    }

    /// Waits until the broker's metrics have this line.
    pub fn scraped(&self, line: &str) {
        until(|| self.metrics(), |page| page.lines().any(|it| it == line));
    }
}

pub const BOOTSTRAP: &str = "--bootstrap-user admin --bootstrap-password-file password";

/// A client on one connection.
pub struct Client<Stream> {
    pub stream: Stream,
    codec: Connection,
}

pub fn connect(broker: &Broker) -> TcpStream {
    TcpStream::connect(&broker.address).expect("connected")
}

fn plaintext(broker: &Broker) -> Client<TcpStream> {
    Client::new(connect(broker))
}

impl<Stream: Read + Write> Client<Stream> {
    pub fn new(stream: Stream) -> Self {
        Client {
            stream,
            codec: Connection::new("test"),
        }
    }

    /// Returns `None` if the broker closes the connection.
    pub fn call(&mut self, request: Request) -> Option<Response> {
        self.stream
            .write_all(&self.codec.request(&request).1)
            .ok()?;
        loop {
            let mut chunk = [0; 16 << 10];
            let size = self.stream.read(&mut chunk).ok().filter(|it| *it > 0)?;
            let responses = self.codec.receive(chunk[..size].to_vec().into());
            if let Some((_, response)) = responses.expect("a response").pop() {
                return Some(response);
            }
        }
    }

    /// Logs in as `admin`. Returns `None` if the broker closes the connection.
    pub fn login(&mut self, mechanism: Mechanism, password: &str) -> Option<ErrorCode> {
        self.call(Request::SaslHandshake(SaslHandshakeRequest {
            mechanism: mechanism.name().into(),
        }))?;
        let login = ClientLogin {
            mechanism,
            user: "admin".into(),
            secret: Secret::new(password.as_bytes()),
            authorization_id: None,
        };
        let (mut sasl, first) = SaslClient::start(login, [7; 24]);
        let mut next = Some(first);
        while let Some(auth_bytes) = next {
            let request = Request::SaslAuthenticate(SaslAuthenticateRequest { auth_bytes });
            let Response::SaslAuthenticate(response) = self.call(request)? else {
                panic!("another API");
            };
            if response.error != ErrorCode::None {
                return Some(response.error);
            }
            next = sasl.step(&response.auth_bytes).expect("a genuine broker");
        }
        Some(ErrorCode::None)
    }

    /// Creates a topic with one partition. Returns `None` if the broker closes the connection.
    pub fn create(&mut self, name: &str) -> Option<ErrorCode> {
        let topic = NewTopic {
            name: name.into(),
            partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: 60_000,
            validate_only: false,
        };
        match self.call(Request::CreateTopics(request))? {
            Response::CreateTopics(it) => Some(it.topics[0].error),
            other => panic!("{other:?}"),
        }
    }

    /// Produces one record, and returns the throttle time.
    pub fn produce(&mut self, topic: &str, value: &[u8]) -> i32 {
        let record = Record {
            value: Some(value.to_vec().into()),
            ..Default::default()
        };
        let records = Some(records::build(&[record], None));
        let topic = TopicRef {
            name: topic.into(),
            ..Default::default()
        };
        let topics = vec![TopicProduce::new(
            topic,
            vec![PartitionProduce { index: 0, records }],
        )];
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 60_000,
            topics,
            ..Default::default()
        };
        let Some(Response::Produce(response)) = self.call(Request::Produce(request)) else {
            panic!("no response");
        };
        assert_eq!(response.topics[0].partitions[0].error, ErrorCode::None);
        response.throttle_time_ms
    }
}

pub const OK: Option<ErrorCode> = Some(ErrorCode::None);
const REFUSED: Option<ErrorCode> = Some(ErrorCode::SaslAuthenticationFailed);

#[test]
fn the_first_superuser_logs_in_with_each_mechanism_and_nobody_else_is_served() {
    let site = Site::new("login");
    let broker = site.start(SASL, BOOTSTRAP);
    for mechanism in [SCRAM, Mechanism::Scram(ScramHash::Sha512), Mechanism::Plain] {
        let (mut client, name) = (plaintext(&broker), mechanism.name());
        assert_eq!(client.login(mechanism, PASSWORD), OK, "{name}");
        assert_eq!(client.create(name), OK);
        assert_eq!(plaintext(&broker).login(mechanism, "hunter2"), REFUSED);
        site.logged(&["event=login ", name, "principal=User:admin", "listener=a"]);
        site.logged(&[
            "event=login_failed",
            name,
            "user=admin",
            "client_address=127.0.0.1",
        ]);
    }
    assert_eq!(plaintext(&broker).create("anonymous"), None);
    let log = site.logged(&[
        "event=admin_request",
        "principal=User:admin",
        "metadata_offset=",
    ]);
    assert!(!log.contains(PASSWORD) && !log.contains("hunter2"), "{log}");
}

#[test]
fn a_later_start_keeps_the_password_unless_it_resets_it() {
    let site = Site::new("reset");
    drop(site.start(SASL, BOOTSTRAP));
    site.write("password", "new");
    for (flag, result, valid, invalid) in [
        ("", "ignored", PASSWORD, "new"),
        ("--bootstrap-reset", "reset", "new", PASSWORD),
    ] {
        let broker = site.start(SASL, &format!("{BOOTSTRAP} {flag}"));
        assert_eq!(plaintext(&broker).login(SCRAM, valid), OK);
        assert_eq!(plaintext(&broker).login(SCRAM, invalid), REFUSED);
        site.logged(&["event=bootstrap_user", &format!("result={result}")]);
    }
}

#[test]
fn every_broker_of_a_new_cluster_enforces_from_its_first_request() {
    let site = Site::new("secure-cluster");
    site.write("key", "0123456789abcdef");
    let more = format!(
        "--cluster-id test --format-if-empty --shards 1 --cluster-key-file key {BOOTSTRAP}"
    );
    let brokers = [1, 2, 3].map(|id| {
        spawned(member(Path::new(&id.to_string()), 23_590, id, &more).current_dir(&site.0))
    });
    let _running = brokers.map(|broker| {
        let broker = ready(broker);
        assert_eq!(
            plaintext(&broker).create("t"),
            Some(ErrorCode::TopicAuthorizationFailed)
        );
        broker
    });
}

#[test]
fn a_denial_is_logged_and_its_repeats_are_counted() {
    let site = Site::new("denied");
    let broker = site.start("", BOOTSTRAP);
    let mut client = plaintext(&broker);
    let ask = || {
        assert_eq!(
            client.create("t"),
            Some(ErrorCode::TopicAuthorizationFailed)
        );
        fs::read_to_string(site.0.join("log")).expect("a log")
    };
    until(ask, |log| log.contains(" repeats="));
    site.logged(&["api=CreateTopics operation=CREATE resource=TOPIC:t verdict=denied rule=none principal=User:ANONYMOUS"]);
}

#[test]
fn a_quota_for_a_client_id_pauses_and_releases_its_connection() {
    let site = Site::new("quota");
    let broker = site.start("", "");
    let mut client = plaintext(&broker);
    assert_eq!(client.create("t"), OK);
    let entries = vec![QuotaChanges {
        entity: vec![QuotaEntity {
            entity_type: ENTITY_CLIENT_ID.into(),
            entity_name: Some("test".into()),
        }],
        ops: vec![QuotaChange {
            key: "producer_byte_rate".into(),
            value: quota_bits(10_000),
            remove: false,
        }],
    }];
    client.call(Request::AlterClientQuotas(AlterClientQuotasRequest {
        entries,
        validate_only: false,
    }));
    site.logged(&["client-id=test (producer_byte_rate=10000)", "result=ok"]);
    for _ in 0..3 {
        assert!((0..1_000).any(|_| client.produce("t", &[0; 4_000]) > 0));
    }
}

#[test]
fn the_oldest_unauthenticated_client_makes_room_and_a_user_stays() {
    let site = Site::new("unauthenticated");
    let limits = "--config max.unauthenticated.connections=1 --config connection.authentication.timeout.ms=600000";
    let broker = site.start(SASL, &format!("{BOOTSTRAP} {limits}"));
    let mut user = plaintext(&broker);
    assert_eq!(user.login(SCRAM, PASSWORD), OK);
    let (mut oldest, mut newest) = (connect(&broker), plaintext(&broker));
    assert_eq!(oldest.read(&mut [0]).expect("closed"), 0);
    assert_eq!(newest.login(SCRAM, PASSWORD), OK);
    assert_eq!(user.create("t"), OK);
    site.logged(&["event=connection_closed", "max.unauthenticated.connections"]);
}

#[test]
fn an_address_at_its_limit_is_refused_until_a_connection_closes() {
    let site = Site::new("per-ip");
    let broker = site.start("", "--config max.connections.per.ip=1");
    let mut first = plaintext(&broker);
    assert_eq!(first.create("a"), OK);
    assert_eq!(plaintext(&broker).create("b"), None);
    site.logged(&["127.0.0.1 has reached max.connections.per.ip"]);
    drop(first);
    until(
        || format!("{:?}", plaintext(&broker).create("b")),
        |it| it != "None",
    );
}

#[test]
fn a_start_that_would_be_insecure_is_refused() {
    let site = Site::new("insecure");
    site.write("empty", "\n");
    crate::tls::Authority::new("a").install(&site);
    let peers = format!("--peer-listen {}", crate::cluster::address(23_599));
    for (options, more, cause) in [
        (
            SASL,
            &peers[..],
            "has a login, so --cluster-key-file is required",
        ),
        (
            "mtls",
            &format!("{peers} --tls-cert cert --tls-key key --tls-client-ca cert"),
            "has a login, so --cluster-key-file is required",
        ),
        (
            "",
            &format!("{peers} --peer-tls required"),
            "--peer-tls required needs --cluster-key-file",
        ),
        (
            "",
            &format!("{peers} {BOOTSTRAP}"),
            "cannot create the user of --bootstrap-user",
        ),
        (
            SASL,
            "--bootstrap-user a --bootstrap-password-file empty",
            "empty: the password is empty",
        ),
    ] {
        let output = failed(&output_of(&mut site.command(options, more)));
        assert!(output.contains(cause), "{output}");
    }
}

#[test]
fn the_audit_file_takes_every_level_and_follows_a_rotation() {
    let site = Site::new("audit-file");
    let mut broker = site.start(
        SASL,
        &format!("{BOOTSTRAP} --audit-log audit --log-level error"),
    );
    let read = || fs::read_to_string(site.0.join("audit")).unwrap_or_default();
    let mut client = plaintext(&broker);
    assert_eq!(client.login(SCRAM, PASSWORD), OK);
    until(read, |it| {
        it.contains(r#""event":"bootstrap_user""#) && it.contains(r#""event":"login""#)
    });
    fs::rename(site.0.join("audit"), site.0.join("audit.1")).expect("moved");
    assert_eq!(client.create("t"), OK);
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let line: serde_json::Value = serde_json::from_str(&read()).expect("one object");
    assert_eq!(
        [&line["api"], &line["principal"]],
        ["CreateTopics", "User:admin"]
    );
}

#[test]
fn failed_logins_denials_and_lost_audit_lines_are_counted() {
    let site = Site::new("security-metrics");
    let open = crate::cluster::address(23_597);
    fs::create_dir(site.0.join("logs")).expect("made");
    let broker = site.start(
        SASL,
        &format!("{BOOTSTRAP} --listener open://{open} --metrics-port 0 --audit-log logs/audit"),
    );
    let read = || fs::read_to_string(site.0.join("logs/audit")).unwrap_or_default();
    until(read, |it| it.contains("bootstrap_user"));
    fs::remove_dir_all(site.0.join("logs")).expect("removed");
    assert_ne!(plaintext(&broker).login(SCRAM, "wrong"), OK);
    site.scraped("seedlog_failed_logins_total 1");
    site.scraped("seedlog_audit_lost_lines_total 1");
    fs::create_dir(site.0.join("logs")).expect("made");
    let mut anonymous = Client::new(TcpStream::connect(open).expect("connected"));
    assert_eq!(
        anonymous.create("t"),
        Some(ErrorCode::TopicAuthorizationFailed)
    );
    site.scraped(r#"seedlog_denied_requests_total{verdict="denied"} 1"#);
    let lines = until(read, |it| {
        it.contains("access_denied") && it.contains("admin_request")
    });
    assert_eq!(lines.matches(r#""lost":"#).count(), 1, "{lines}");
    site.scraped("seedlog_audit_lost_lines_total 1");
}

#[test]
fn the_start_warns_once_of_each_thing_that_is_unprotected() {
    let site = Site::new("warnings");
    site.write("key", "0123456789abcdef");
    let warnings = |options: &str, more: &str, then: &str| {
        let mut broker = site.start(options, more);
        if !then.is_empty() {
            client(&broker, &words(then));
        }
        assert_eq!(stop(&mut broker, "-TERM"), Some(0));
        let log = site.logged(&["event=stopped"]);
        let start = log.lines().take_while(|it| !it.contains("event=ready"));
        let lines = start.filter(|it| it.contains(" WARN "));
        let events = lines.map(|it| {
            it.split("event=")
                .last()
                .and_then(|it| it.split(' ').next())
        });
        Vec::from_iter(events.flatten()).join(" ")
    };
    let everywhere = "--listener b://0.0.0.0:0?advertise=127.0.0.1:0";
    assert_eq!(warnings("", everywhere, ""), "open_listeners");
    assert_eq!(
        warnings(
            "",
            "--metrics-port 0 --metrics-host 0.0.0.0",
            "acl mode log"
        ),
        "open_metrics"
    );
    assert_eq!(warnings(SASL, "", ""), "acls_not_enforced");
    assert_eq!(warnings("", BOOTSTRAP, ""), "bootstrap_user");
    let peers = format!(
        "{BOOTSTRAP} --data other --format-if-empty --cluster-key-file key --peer-listen {}",
        crate::cluster::address(23_596)
    );
    assert_eq!(warnings(SASL, &peers, ""), "");
    assert_eq!(
        warnings(SASL, &format!("{peers} --peer-tls off"), ""),
        "peer_tls_off"
    );
}
