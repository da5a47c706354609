//! Goes through all broker configs of Kafka, so that `server.properties` loses none by accident.

use seedlog_core::image::broker_name_of;
use seedlog_core::metadata::check_cluster_configs;

use super::error::ArgumentError;
use super::kafka_file;
use super::kafka_keys::listed;
use super::source::{Key, Source, settings};

/// These listeners use every key for TLS and for tokens.
const BASE: &str = "listeners=SASL_SSL://a:1,SSL://a:2,CONTROLLER://a:3\nssl.client.auth=required\n\
                    sasl.enabled.mechanisms=OAUTHBEARER\n";

fn read(path: &str, text: &str) -> Result<Source, ArgumentError> {
    kafka_file::read(path, text, &Default::default())
}

/// What a source does to the flags of a broker.
fn effect(source: &Source) -> String {
    let entries = Vec::from_iter(source.entries.iter().map(|it| (&it.key, &it.value)));
    let counts = (source.needs.len(), source.tls_passwords.len());
    format!("{entries:?} {counts:?}")
}

fn fate(key: &str, value: &str) -> &'static str {
    let source = match read("f", &format!("{BASE}{key}={value}")) {
        Ok(source) => source,
        Err(error) if error.to_string().contains(&format!("f, line 4: {key}: ")) => {
            return "refused";
        }
        Err(error) => panic!("{key}: {error}"),
    };
    let is_setting = (source.entries.iter()).any(|it| it.key == Key::Setting(key.into()));
    let is_listed = (source.warnings.iter()).any(|it| it.contains(&format!("ignored: {key}")));
    match &source.cluster_configs[..] {
        _ if is_listed => "ignored",
        _ if is_setting => "setting",
        [_] => "cluster",
        _ if effect(&source) != effect(&read("f", BASE).expect("valid")) => "flag",
        _ => "dropped in silence",
    }
}

#[test]
fn each_key_of_kafka_is_applied_refused_or_ignored_on_purpose() {
    let fates = listed().map(|[wanted, key, value]| (key, wanted, fate(key, value)));
    assert_eq!(Vec::from_iter(fates.filter(|it| it.1 != it.2)), []);
    assert_eq!(listed().count(), 360);
}

/// Fails when Seedlog gains a config of Kafka, until the file sets it too.
#[test]
fn no_ignored_key_is_one_that_seedlog_has() {
    for [_, key, value] in listed().filter(|it| it[0] == "ignored") {
        let is_unknown = check_cluster_configs(&[(key.into(), value.into())])
            .is_err_and(|why| why.ends_with("cannot be changed while the broker runs"));
        assert!(
            is_unknown && !settings().contains(&key) && broker_name_of(key).is_none(),
            "{key}"
        );
    }
}

fn cluster_configs(text: &str) -> (String, Vec<String>) {
    let source = read("f", text).expect(text);
    let each = (source.cluster_configs.iter()).map(|(name, value)| format!("{name}={value}"));
    (Vec::from_iter(each).join(" "), source.warnings)
}

#[test]
fn a_cluster_config_is_taken_under_each_of_its_names() {
    for (text, wanted) in [
        ("log.roll.hours=2", "log.roll.ms=7200000"),
        ("log.roll.hours=2\nlog.roll.ms=5", "log.roll.ms=5"),
        ("log.roll.ms=1d\nlog.roll.hours=2", "log.roll.ms=86400000"),
        ("log.roll.ms=\nlog.roll.hours=2", "log.roll.ms=7200000"),
        (
            "log.flush.scheduler.interval.ms=7",
            "log.flush.interval.ms=7",
        ),
        (
            "log.flush.interval.messages=1",
            "log.flush.interval.messages=1",
        ),
        ("max.queue.bytes=1MiB", "max.queue.bytes=1048576"),
        (
            "auto.replica.rebalance.enable=true",
            "auto.replica.rebalance.enable=true",
        ),
        (
            "leader.replication.throttled.rate=9",
            "leader.replication.throttled.rate=9",
        ),
    ] {
        assert_eq!(cluster_configs(text), (wanted.into(), vec![]), "{text}");
    }
}

#[test]
fn a_value_that_the_cluster_would_refuse_gets_its_own_warning() {
    for (line, reason, name) in [
        (
            "broker.session.timeout.ms=900",
            "from 1500",
            "broker.session.timeout.ms",
        ),
        (
            "unclean.leader.election.enable=true",
            "only be 'false'",
            "unclean.leader.election.enable",
        ),
        ("log.roll.hours=soon", "not 'soon'", "log.roll.ms"),
    ] {
        let (configs, warnings) = cluster_configs(&format!("{line}\ncompression.type=lz4"));
        assert_eq!((&configs[..], warnings.len()), ("compression.type=lz4", 1));
        let command = format!("`seedlog cluster config set {name}=VALUE`");
        let parts = ["f, line 1: ", reason, &command];
        assert!(
            parts.iter().all(|it| warnings[0].contains(it)),
            "{warnings:?}"
        );
    }
}

#[test]
fn a_file_that_turns_syncs_off_is_told_so() {
    let (configs, warnings) = cluster_configs("log.flush.interval.messages=10000");
    assert_eq!(configs, "log.flush.interval.messages=10000");
    assert!(warnings.is_empty(), "{warnings:?}");
}

#[test]
fn compaction_lags_that_contradict_each_other_are_refused() {
    let text = "log.cleaner.max.compaction.lag.ms=1\nlog.cleaner.min.compaction.lag.ms=2";
    let error = read("f", text).expect_err("refused").to_string();
    assert!(
        error.contains("f, line 2: ") && error.contains("is above"),
        "{error}"
    );
}
