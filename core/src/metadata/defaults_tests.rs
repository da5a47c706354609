//! Starts the nodes of a cluster with changing settings. Node 0 is the controller.

use super::*;
use crate::api::{ConfigChange, IncrementalAlterConfigsRequest, OPERATION_DELETE};
use crate::contract::peer::Registration;
use crate::ids::Uuid;
use crate::metadata::brokers::begin_epoch;
use crate::metadata::{Space, decide};

const RETENTION: &str = "log.retention.ms";
const LIMIT: &str = "group.share.delivery.count.limit";

struct Cluster {
    image: Image,
    nodes: i32,
    level: i16,
}

impl Cluster {
    fn empty(nodes: i32) -> Cluster {
        Cluster {
            image: Image::default(),
            nodes,
            level: LEVEL,
        }
    }

    /// A cluster with a topic, whose nodes have all started with these settings.
    fn new(nodes: i32, settings: &str) -> Cluster {
        let mut cluster = Cluster::empty(nodes);
        for node in 0..nodes {
            assert_eq!(cluster.start(node, settings), Ok(Vec::new()));
        }
        cluster.image.add_topic(Uuid([3; 16]), "t", 1);
        cluster
    }

    /// A cluster in which an older build has stored this retention under these resources.
    fn of_older_build(nodes: i32, retention: &str, resources: &[&str]) -> Cluster {
        let mut cluster = Cluster::new(nodes, "");
        for name in resources {
            let mut set = set_of(cluster.image.cluster_configs());
            set.retain(|_, _| name.is_empty());
            set.insert(RETENTION, retention);
            let record = Record::Configs(ConfigsRecord::of_broker(name, entries(&set)));
            cluster.image.apply(&[record], 1);
        }
        cluster
    }

    /// A name that begins with `!` stands in a variable of Kafka.
    fn config(&self, node: i32, settings: &str) -> Config {
        let mut config = Config {
            node: NodeId(node),
            voters: (0..self.nodes).map(NodeId).collect(),
            ..Config::of_tests()
        };
        let (mut further, mut of_variables) = (Vec::new(), Vec::new());
        for (name, value) in settings.split(' ').filter_map(|it| it.split_once('=')) {
            of_variables.extend(name.strip_prefix('!').map(String::from));
            match config.settings.with(name.trim_start_matches('!'), value) {
                Ok(settings) => config.settings = settings,
                Err(_) => further.push((name.into(), value.into())),
            }
        }
        let defaults = &mut config.settings.topic_defaults;
        *defaults = defaults.with_kafka_keys(further.leak(), of_variables.leak());
        config
    }

    /// Returns the settings that the node warns of, or why it does not start.
    fn start(&mut self, node: i32, settings: &str) -> Result<Vec<&'static str>, String> {
        let config = self.config(node, settings);
        if node == 0 {
            let voter = Registration {
                level: self.level,
                ..Registration::default()
            };
            let epoch = self.image.controller().map_or(1, |it| it.epoch + 1);
            let voters = || config.voters.iter().map(|it| (*it, &voter));
            let records = begin_epoch(&config, &self.image, epoch, voters());
            self.image.apply(&records, 1);
            assert_eq!(begin_epoch(&config, &self.image, epoch, voters()), []);
        }
        let warnings = overridden_settings(&config, &self.image).into_iter();
        if let Some(request) = settings_request(&config, &self.image)? {
            assert_ne!(node, 0, "the controller needs no request");
            self.decide(&request);
            assert_eq!(settings_request(&config, &self.image), Ok(None));
        }
        Ok(Vec::from_iter(warnings.map(|it| match it {
            ShardEvent::SettingOverridden { name, .. } => name,
            other => panic!("{other:?}"),
        })))
    }

    /// Starts a node, and returns the cluster's retention.
    fn retention_after(&mut self, node: i32, settings: &str) -> &str {
        self.start(node, settings).expect("it starts");
        self.value(RETENTION)
    }

    fn decide(&mut self, request: &Request) {
        let (config, ids) = (self.config(0, ""), &mut || Uuid([4; 16]));
        let space = Space {
            removing: 0,
            journal_bytes: 1 << 20,
        };
        let decision = decide(&self.image, space, &config, request, ids);
        self.image.apply(&decision.expect("decided").records, 1);
    }

    fn alter_retention(&mut self, value: Option<&str>) {
        let change = ConfigChange {
            name: RETENTION.into(),
            operation: value.map_or(OPERATION_DELETE, |_| OPERATION_SET),
            value: value.map(String::from),
        };
        let resources = vec![ConfigChanges {
            resource_type: RESOURCE_BROKER,
            resource_name: String::new(),
            configs: vec![change],
        }];
        self.decide(&Request::IncrementalAlterConfigs(
            IncrementalAlterConfigsRequest {
                resources,
                validate_only: false,
            },
        ));
    }

    fn value(&self, name: &str) -> &str {
        value_of(self.image.cluster_configs(), name).unwrap_or("default")
    }
}

#[test]
fn a_rolling_restart_changes_a_value_and_a_node_with_the_old_one_does_not_undo_it() {
    for (first, new) in [(0, "9"), (1, "9"), (0, "2"), (1, "2")] {
        let mut cluster = Cluster::new(3, "log.retention.ms=5");
        let settings = format!("{RETENTION}={new}");
        assert_eq!(cluster.retention_after(first, &settings), new);
        let stale = cluster.start(1 - first, "log.retention.ms=5");
        assert_eq!(
            (stale, cluster.value(RETENTION)),
            (Ok(vec![RETENTION]), new)
        );
        assert_eq!(cluster.start(1 - first, &settings), Ok(Vec::new()));
    }
}

#[test]
fn a_request_overrides_the_settings_until_it_is_reset() {
    for (nodes, value) in [(1, "1"), (1, "99"), (3, "1"), (3, "99")] {
        let mut cluster = Cluster::new(nodes, "log.retention.ms=5");
        cluster.alter_retention(Some(value));
        for settings in ["log.retention.ms=5", "log.retention.ms=6"] {
            assert_eq!(cluster.start(nodes - 1, settings), Ok(vec![RETENTION]));
            assert_eq!(cluster.value(RETENTION), value);
        }
        cluster.alter_retention(None);
        assert_eq!(cluster.value(RETENTION), "6");
    }
}

#[test]
fn a_request_holds_although_it_has_the_value_of_the_setting() {
    for (nodes, settings) in [
        (1, ""),
        (1, "log.retention.ms=4"),
        (3, "log.retention.ms=4"),
    ] {
        let mut cluster = Cluster::new(nodes, "log.retention.ms=5");
        cluster.alter_retention(Some("5"));
        assert_eq!(cluster.retention_after(nodes - 1, settings), "5");
    }
}

#[test]
fn a_new_setting_that_keeps_less_stops_the_start_until_a_request_has_set_it() {
    for node in [0, 1] {
        let mut cluster = Cluster::new(3, "");
        for settings in [
            "log.retention.hours=1",
            "log.retention.bytes=9",
            "log.cleanup.policy=compact",
            "log.cleaner.delete.retention.ms=1",
            "log.cleaner.max.compaction.lag.ms=1",
        ] {
            let why = cluster.start(node, settings).expect_err(settings);
            assert!(why.contains("`seedlog cluster config set log."), "{why}");
            assert_eq!(cluster.image.cluster_configs().len(), 1);
        }
        cluster.alter_retention(Some("3600000"));
        assert_eq!(cluster.start(node, "log.retention.hours=1"), Ok(Vec::new()));
    }
}

#[test]
fn any_other_new_setting_takes_effect() {
    let mut cluster = Cluster::new(3, "");
    let settings = format!("log.retention.hours=-1 {LIMIT}=8 {MIN_ISR}=3");
    assert_eq!(cluster.start(2, &settings), Ok(Vec::new()));
    let values = [RETENTION, LIMIT, MIN_ISR].map(|it| cluster.value(it));
    assert_eq!(values, ["-1", "8", "3"]);
}

#[test]
fn brokers_give_a_cluster_without_topics_what_its_controller_lacks() {
    let mut cluster = Cluster::empty(3);
    assert_eq!(cluster.retention_after(0, ""), "default");
    assert_eq!(cluster.retention_after(1, "log.retention.ms=5"), "5");
    assert!(cluster.start(2, "log.retention.ms=4").is_err());
}

#[test]
fn a_value_that_an_older_build_has_stored_can_only_grow() {
    let mut cluster = Cluster::of_older_build(3, "5", &[""]);
    assert!(cluster.start(1, "log.retention.ms=4").is_err());
    assert_eq!(cluster.retention_after(1, "log.retention.ms=-1"), "-1");
    for (wanted, in_force) in [("5", "5"), ("6", "6"), ("-1", "-1")] {
        let mut cluster = Cluster::of_older_build(3, "5", &[""]);
        let settings = format!("{RETENTION}={wanted}");
        for node in [1, 0, 2, 1] {
            assert_eq!(cluster.retention_after(node, &settings), in_force);
        }
    }
}

#[test]
fn a_single_broker_of_an_older_build_follows_all_but_a_shorter_variable_of_kafka() {
    let upgraded = || Cluster::of_older_build(1, "5", &["", OF_SINGLE]);
    for (settings, in_force) in [
        ("log.retention.ms=4", "4"),
        ("!log.retention.ms=6", "6"),
        ("", "default"),
    ] {
        assert_eq!(upgraded().retention_after(0, settings), in_force);
    }
    let mut cluster = upgraded();
    for _ in 0..2 {
        assert!(cluster.start(0, "!log.retention.ms=4").is_err());
        assert_eq!(cluster.value(RETENTION), "5");
    }
    assert!(
        Cluster::new(1, "")
            .start(0, "!log.retention.hours=1")
            .is_err()
    );
    let mut new = Cluster::new(1, "!log.retention.ms=5");
    assert_eq!(new.retention_after(0, "!log.retention.ms=4"), "4");
}

#[test]
fn a_node_without_its_setting_never_shortens_the_retention_of_a_cluster() {
    for (value, after) in [("-1", "-1"), ("5", "default")] {
        let mut cluster = Cluster::new(3, &format!("{RETENTION}={value} {MIN_ISR}=3"));
        assert_eq!(cluster.retention_after(1, ""), after);
        assert_eq!(cluster.value(MIN_ISR), "3");
        let mut single = Cluster::new(1, &format!("{RETENTION}={value}"));
        assert_eq!(single.retention_after(0, ""), after);
    }
}

#[test]
fn a_value_stays_when_a_cluster_grows_and_shrinks_to_a_node_without_that_setting() {
    let mut cluster = Cluster::new(1, "log.retention.ms=-1");
    for nodes in [2, 1] {
        cluster.nodes = nodes;
        assert_eq!(cluster.retention_after(0, ""), "-1");
    }
}

#[test]
fn a_config_that_a_voter_could_not_read_is_left_out() {
    let mut cluster = Cluster::empty(3);
    cluster.level = 6;
    let warned = cluster.start(0, &format!("{LIMIT}=8 compression.type=lz4"));
    assert_eq!(warned, Ok(vec![LIMIT]));
    let values = [LIMIT, "compression.type"].map(|it| cluster.value(it));
    assert_eq!(values, ["default", "lz4"]);
}
