//! Scripted tests of a cluster. A golden file in `sim/tests/cluster` has verbs, and below `----` the effects of each.
//! `REWRITE=1 cargo test -p seedlog-sim stories` rewrites the golden files. Read the diff before you keep it.
//!
//! No other clients run, and the checkers look inside the brokers. A verb is a request, `start`, `heal`, `wait`, or a
//! fault that lasts until `heal`. In a golden file, 0.5 s passes after each verb, and 6 s after `wait`.

mod blocked_leaders;
mod commit_cost;
mod coordinators;
mod forwarding;
mod full_disks;
mod leaving;
mod retention;
mod sequences;
mod timeouts;
mod write_through;

use seedlog_core::api::*;
use seedlog_core::ids::{ConnId, NodeId};
use seedlog_core::metadata::METADATA;
use seedlog_core::partition::Replica;
use seedlog_net::consumer::topic_ref;
use seedlog_net::records;

use crate::choices::Choices;
use crate::cluster::clients::probes;
use crate::cluster::report::findings::readable;
use crate::cluster::scenario::plan::{Kind, Plan};
use crate::cluster::world::{Event, Options, World};
use crate::kernel::clock::Clock;

const TOPIC: &str = "t";
const TIMEOUT_MS: i32 = 30_000;

fn request(verb: &str, nodes: &[NodeId], now_us: u64) -> Request {
    match verb {
        "create" => {
            let topic = NewTopic {
                name: TOPIC.into(),
                partitions: -1,
                replication_factor: -1,
                assignments: vec![Assignment {
                    index: 0,
                    brokers: nodes.to_vec(),
                }],
                configs: Vec::new(),
            };
            Request::CreateTopics(CreateTopicsRequest {
                topics: vec![topic],
                timeout_ms: TIMEOUT_MS,
                validate_only: false,
            })
        }
        "produce" | "produce-much" => {
            let size = if verb == "produce" { 20 } else { 8_000 };
            let record =
                crate::wire::records::record(now_us, Clock::default().wall_ms(now_us), size);
            let partitions = vec![PartitionProduce {
                index: 0,
                records: Some(records::build(&[record], None)),
            }];
            let topic = TopicRef {
                name: TOPIC.into(),
                ..TopicRef::default()
            };
            Request::Produce(ProduceRequest {
                acks: -1,
                timeout_ms: TIMEOUT_MS,
                topics: vec![TopicProduce { topic, partitions }],
                ..Default::default()
            })
        }
        "find-coordinator" => Request::FindCoordinator(FindCoordinatorRequest {
            keys: vec!["g".into()],
            ..Default::default()
        }),
        "join" => Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            rebalance_timeout_ms: 300_000,
            topic_names: Some(vec![TOPIC.into()]),
            owned: Some(Vec::new()),
            names_itself: true,
            ..Default::default()
        }),
        "fetch" | "fetch-after-one" => {
            let mut request = probes::fetch(topic_ref(TOPIC), 1, 0);
            request.topics[0].partitions[0].last_fetched_epoch =
                if verb == "fetch" { -1 } else { 1 };
            Request::Fetch(request)
        }
        "list-brokers" => Request::Metadata(Default::default()),
        "list-groups" => Request::ListGroups(Default::default()),
        _ => of_operator(verb, nodes),
    }
}

fn reassignment(topic: &str, index: i32, replicas: &[NodeId]) -> Request {
    let partitions = vec![PartitionTarget {
        index,
        replicas: Some(replicas.to_vec()),
    }];
    let topics = vec![TopicTargets {
        name: topic.into(),
        partitions,
    }];
    Request::AlterPartitionReassignments(AlterPartitionReassignmentsRequest {
        timeout_ms: TIMEOUT_MS,
        topics,
        ..Default::default()
    })
}

fn of_operator(verb: &str, nodes: &[NodeId]) -> Request {
    match verb {
        "reassign" => reassignment(TOPIC, 0, nodes),
        "delete" => Request::DeleteTopics(DeleteTopicsRequest {
            topics: vec![TopicToDelete {
                name: Some(TOPIC.into()),
                ..Default::default()
            }],
            ..Default::default()
        }),
        "elect-unclean" => Request::ElectLeaders(ElectLeadersRequest {
            election_type: ELECTION_UNCLEAN,
            topics: None,
            timeout_ms: TIMEOUT_MS,
        }),
        "add-voter" => Request::AddRaftVoter(AddRaftVoterRequest {
            node: nodes[0],
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        }),
        "remove-voter" => Request::RemoveRaftVoter(RemoveRaftVoterRequest {
            node: nodes[0],
            ..Default::default()
        }),
        "downgrade" => Request::UpdateFeatures(UpdateFeaturesRequest {
            timeout_ms: TIMEOUT_MS,
            updates: vec![FeatureUpdate {
                feature: seedlog_core::metadata::FEATURE.into(),
                level: 2,
                upgrade_type: 2,
                ..Default::default()
            }],
            validate_only: false,
        }),
        "grow" => Request::CreatePartitions(CreatePartitionsRequest {
            topics: vec![TopicGrowth {
                name: TOPIC.into(),
                total: 10,
                assignments: None,
            }],
            ..Default::default()
        }),
        _ => of_config(verb, nodes),
    }
}

fn of_config(verb: &str, nodes: &[NodeId]) -> Request {
    let (name, value) = match verb {
        "compact" => ("cleanup.policy", "compact"),
        "compact-soon" => ("max.compaction.lag.ms", "1"),
        "retain-briefly" => ("retention.ms", "10000"),
        "retain-for-good" => ("retention.ms", "-1"),
        "retain-little" => ("retention.bytes", "20000"),
        "roll-often" => ("internal.segment.bytes", "20000"),
        "need-one" => ("min.insync.replicas", "1"),
        "need-three" => ("min.insync.replicas", "3"),
        "throttle-followers" => ("follower.replication.throttled.replicas", "*"),
        "throttle-rate" => ("follower.replication.throttled.rate", "100"),
        "decommission" => ("broker.decommissioning", "true"),
        "long-session" => ("broker.session.timeout.ms", "9000"),
        "long-lag" => ("replica.lag.time.max.ms", "9000"),
        other => panic!("no such verb: {other}"),
    };
    let (resource_type, resource_name) = match verb {
        "throttle-rate" | "long-session" | "long-lag" => (RESOURCE_BROKER, String::new()),
        "decommission" => (RESOURCE_BROKER, nodes[1].0.to_string()),
        _ => (RESOURCE_TOPIC, TOPIC.into()),
    };
    let configs = vec![ConfigChange {
        name: name.into(),
        operation: OPERATION_SET,
        value: Some(value.into()),
    }];
    let resources = vec![ConfigChanges {
        resource_type,
        resource_name,
        configs,
    }];
    Request::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    })
}

fn answer(response: &Response) -> String {
    let error = match response {
        Response::Produce(it) => match &it.topics[0].partitions[0] {
            returned if returned.base_offset >= 0 => {
                return format!("acknowledged at {}", returned.base_offset)
            }
            returned => returned.error,
        },
        Response::Fetch(it) => match &it.topics[0].partitions[0] {
            returned if returned.diverging.is_some() => return "diverged".into(),
            returned => returned.error,
        },
        Response::Metadata(it) => {
            return format!(
                "{:?}",
                Vec::from_iter(it.brokers.iter().map(|it| it.node.0))
            )
        }
        Response::DeleteRecords(it) => it.topics[0].partitions[0].error,
        Response::CreateTopics(it) => it.topics[0].error,
        Response::CreatePartitions(it) => it.topics[0].error,
        Response::DeleteTopics(it) => it.topics[0].error,
        Response::AlterPartitionReassignments(it) => it.topics[0].partitions[0].error,
        Response::ElectLeaders(it) => it.topics[0].partitions[0].error,
        Response::IncrementalAlterConfigs(it) => it.results[0].error,
        Response::FindCoordinator(it) => it.coordinators[0].error,
        Response::ConsumerGroupHeartbeat(it) => it.error,
        Response::OffsetCommit(it) => it.topics[0].partitions[0].error,
        Response::OffsetFetch(it) => match it.groups[0].topics.first() {
            Some(returned) => return format!("offset {}", returned.partitions[0].offset),
            None => it.groups[0].error,
        },
        Response::ListGroups(it) if it.groups.is_empty() => it.error,
        Response::ListGroups(it) => return format!("the group is {}", it.groups[0].state),
        Response::AddRaftVoter(it) => it.error,
        Response::RemoveRaftVoter(it) => it.error,
        Response::UpdateFeatures(it) => it.error,
        other => panic!("nobody asked for {other:?}"),
    };
    format!("answered {}", error.name())
}

impl World {
    /// Carries out a verb on the first node that it names, and runs for `for_ms`. Returns the responses that arrive.
    fn verb(&mut self, line: &str, for_ms: u64) -> Vec<String> {
        let mut words = line.split(' ');
        let verb = words.next().unwrap_or_default();
        let nodes = Vec::from_iter(words.map(|it| NodeId(it[1..].parse().expect("a node"))));
        match (verb, Kind::ALL.iter().find(|it| it.name() == verb)) {
            ("wait", _) => {}
            ("heal", _) => self.thaw(),
            ("start", _) => {
                self.nodes[nodes[0].0 as usize].down_until = 0;
                self.after(0, Event::Start(nodes[0].0 as usize));
            }
            (_, Some(kind)) => self.strike(
                *kind,
                nodes[0].0 as usize,
                1 << 50,
                Choices::new(0, "story", 0),
            ),
            _ => {
                if let Some(conn) = self.connect(0, nodes[0].0 as usize) {
                    self.send_request(conn, &request(verb, &nodes, self.now_us), None);
                }
            }
        }
        let until_us = self.now_us + for_ms * 1_000;
        // Time advances only from event to event, so schedule one that does nothing.
        self.queue.push(until_us, Event::Response(ConnId(0), None));
        let mut responses = Vec::new();
        while self.now_us < until_us {
            if let Some(Event::Response(_, Some((_, response)))) = self.queue.first_mut() {
                responses.push(answer(response));
                self.queue.pop();
            } else if let Err((rule, _)) = self.step() {
                return vec![format!("BROKEN: {rule}")];
            }
        }
        responses
    }

    fn state(&self) -> Vec<String> {
        let image = self.monitor.newest();
        let leads = |it: &&crate::cluster::world::node::Node| {
            it.replicas()
                .any(|it| it.log().id() == METADATA && it.leader_epoch() >= 0)
        };
        let controllers = Vec::from_iter(self.nodes.iter().filter(leads).map(|it| it.id));
        let nodes = || self.nodes.iter().map(|it| it.id);
        let voters =
            Vec::from_iter(nodes().filter(|it| self.monitor.voters.newest() & 1 << it.0 != 0));
        let fenced = Vec::from_iter(nodes().filter(|it| image.unfenced(*it).is_none()));
        let mut lines = vec![format!(
            "controller={controllers:?} voters={voters:?} fenced={fenced:?}"
        )];
        for (id, it) in self.monitor.partitions() {
            lines.push(format!(
                "leader={:?} epoch={} replicas={:?} isr={:?} elr={:?}",
                it.leader, it.leader_epoch, it.replicas, it.isr, it.elr
            ));
            for node in &self.nodes {
                let returned = match node.replicas().find(|it| it.log().id() == id) {
                    Some(it) => format!(
                        "start={} committed={} end={} epochs={:?}",
                        it.log().start(),
                        it.high_watermark(),
                        it.log().end(),
                        it.log().epochs()
                    ),
                    None if node.is_up() => "has no replica".into(),
                    None => "is down".into(),
                };
                lines.push(format!("{:?} {returned}", node.id));
            }
        }
        lines
    }
}

/// Sends a request to this node, and returns the responses that arrive within 200 ms, as text.
fn send_to(world: &mut World, node: usize, request: &Request) -> String {
    let conn = world.connect(0, node).expect("the node is up");
    world.send_request(conn, request, None);
    world.verb("wait", 200).concat()
}

/// Returns a plan whose fault phase outlasts the story. `operator 1` turns off the rule that mild faults unseat nobody.
fn plan_of(header: &str) -> Plan {
    format!("{header}\nchaos_ms 600000\noperator 1")
        .parse()
        .expect("it is a plan")
}

fn without_clients(plan: &Plan, bug: u16) -> World {
    let mut world = World::new(
        plan,
        Options {
            bug,
            ..Options::default()
        },
    );
    world.queue.take(|_, it| matches!(it, Event::Act(_)));
    world
}

/// Runs a script, which is a plan's header, an empty line, and verbs. Returns each verb with its effects.
fn trace(script: &str, bug: u16) -> String {
    let (header, verbs) = script.split_once("\n\n").expect("it has both");
    let plan = plan_of(header);
    let mut world = without_clients(&plan, bug);
    // An unclean election may lose records, which the checkers inside the brokers would report as a broken rule.
    world.options.clients_only = verbs.contains("elect-unclean");
    let mut returned = String::new();
    let mut before = Vec::new();
    for line in ["wait"].into_iter().chain(verbs.lines()) {
        returned += &format!("{line}\n");
        let responses = world.verb(line, if line == "wait" { 6_000 } else { 500 });
        let state = world.state();
        for news in responses
            .iter()
            .chain(state.iter().filter(|it| !before.contains(*it)))
        {
            returned += &format!("    {}\n", readable(news));
        }
        before = state;
    }
    returned
}

#[test]
fn stories_are_told_as_written_and_otherwise_with_their_bugs() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster");
    let files = Vec::from_iter(
        std::fs::read_dir(folder)
            .expect("it is there")
            .flatten()
            .map(|it| it.path()),
    );
    assert!(files.len() >= 5, "stories are missing");
    for file in files {
        let text = std::fs::read_to_string(&file).expect("it is text");
        let (script, expected) = text.split_once("----\n").unwrap_or((&text, ""));
        let returned = trace(script, 0);
        if std::env::var_os("REWRITE").is_some() {
            std::fs::write(&file, format!("{script}----\n{returned}")).expect("it can be written");
            continue;
        }
        assert!(
            returned == expected && !returned.contains("BROKEN"),
            "{file:?} went otherwise:\n{returned}"
        );
        let bug = script
            .lines()
            .find_map(|it| it.strip_prefix("# Goes otherwise with bug ")?.parse().ok());
        assert!(
            trace(script, bug.expect("it names one")) != returned,
            "{file:?} does not show its bug"
        );
    }
}

#[test]
fn a_follower_with_a_slower_disk_joins_under_load() {
    let plan = plan_of("hints_percent 100\njournal_kib 65536");
    let joins = |bug| {
        let mut world = without_clients(&plan, bug);
        for line in ["wait", "create n0 n1 n2", "cut-bulk n2", "produce n0"] {
            world.verb(line, 7_000);
        }
        world.verb("heal", 0);
        world.verb("slow-disk n2", 0);
        (0..1_500).any(|_| {
            let responses = world.verb("produce n0", 2);
            assert!(
                responses.iter().all(|it| it.starts_with("acknowledged")),
                "{responses:?}"
            );
            world.monitor.partitions().any(|(_, it)| it.isr.len() == 3)
        })
    };
    assert_eq!([0, 726].map(joins), [true, false]);
}

#[test]
fn a_follower_that_is_too_full_to_follow_deletes_what_its_leader_has() {
    let plan = plan_of("journal_kib 256");
    let deletes = |(bug, is_cut)| {
        let mut world = without_clients(&plan, bug);
        let mut run = |line, times, for_ms| {
            let responses = Vec::from_iter((0..times).flat_map(|_| world.verb(line, for_ms)));
            assert!(!responses.concat().contains("BROKEN"), "{responses:?}");
        };
        run("wait", 1, 2_000);
        run("create n0 n1 n2", 1, 500);
        run("produce-much n0", 30, 50);
        run("full-disk n2", 1, 0);
        run("produce-much n0", 60, 50);
        run("cut-bulk n2", is_cut, 0);
        run("retain-briefly n0", 1, 25_000);
        world.links.faults.clear();
        assert_eq!(world.verb("wait", 8_000), [""; 0]);
        let mut replicas = world.nodes[2].replicas();
        replicas.any(|it| it.log().id() != METADATA && it.log().start() >= 30)
    };
    assert_eq!([(0, 0), (0, 1), (727, 0)].map(deletes), [true, true, false]);
}

/// Seeds seldom find bug 722: rot must hit the few offsets of such a tail, and a repair tries a fenced broker last.
#[test]
fn a_repair_takes_nothing_of_a_former_leaders_tail() {
    // The late `rot` fault is there only because it makes the scrubber run faster.
    let plan = plan_of("observers 1\njournal_kib 256\nat 599000 rot n0 for 0 value 0");
    let broken_rule = |bug| {
        let mut world = without_clients(&plan, bug);
        let mut responses = Vec::new();
        for line in [
            "wait",
            "create n0 n1 n2",
            "cut-bulk n0",
            "produce n0",
            "hold-metadata n0",
            "mute n0",
            "wait",
        ] {
            responses.extend(world.verb(line, 1_000));
        }
        world
            .links
            .faults
            .retain(|it| it.kind == Kind::HoldMetadata);
        responses.extend((0..40).flat_map(|_| world.verb("produce-much n1", 50)));
        let (id, _) = world.monitor.partitions().next().expect("it was made");
        assert!(world.damage_batch(2, (id, 0, 0), false), "{responses:?}");
        responses.extend(
            ["cut-bulk n1", "heal"]
                .map(|line| world.verb(line, 5_000))
                .concat(),
        );
        assert!(
            bug != 0 || !responses.concat().contains("BROKEN"),
            "{responses:?}"
        );
        world.is_whole().and(world.audit()).err().map(|it| it.0)
    };
    assert_eq!([0, 722].map(broken_rule), [None, Some("audit")]);
}

impl World {
    /// Carries out each verb, and runs for `for_ms` after it. Panics if a rule is broken.
    fn verbs(&mut self, lines: &[&str], for_ms: u64) {
        for line in lines {
            let responses = self.verb(line, for_ms).concat();
            assert!(!responses.contains("BROKEN"), "{line}: {responses}");
        }
    }

    /// Returns this node's replica of the story's topic.
    fn replica_at(&self, node: usize) -> &Replica {
        let mut replicas = self.nodes[node].replicas();
        replicas
            .find(|it| it.log().id() != METADATA)
            .expect("it has one")
    }
}

#[test]
fn the_winner_of_an_unclean_election_gives_up_the_log_of_its_earlier_folder() {
    let plan = plan_of("brokers 5\nobservers 2");
    let is_level = |bug| {
        let mut world = without_clients(&plan, bug);
        world.options.clients_only = true;
        world.verbs(
            &[
                "wait",
                "create n0 n1",
                "produce n0",
                "produce n0",
                "crash n0",
            ],
            2_000,
        );
        let earlier = world.nodes[0].disk.clone();
        world.verbs(
            &[
                "wipe n0",
                "wipe n1",
                "start n0",
                "elect-unclean n2",
                "start n1",
            ],
            2_000,
        );
        world.verbs(
            &["produce n0", "produce n0", "produce n0", "crash n0"],
            2_000,
        );
        (world.nodes[0].disk, world.nodes[0].wipes) = (earlier, 0);
        world.verbs(&["start n0"], 6_000);
        let [back, other] = [0, 1].map(|node| world.replica_at(node).log());
        assert_eq!([back.end(), other.end()], [3, 3]);
        back.epochs() == other.epochs()
    };
    assert_eq!([0, 737].map(is_level), [true, false]);
}

#[test]
fn a_replica_that_is_back_after_a_blackout_leads_though_the_other_is_not() {
    let plan = plan_of("brokers 3");
    let takes_writes = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(
            &["wait", "create n0 n2", "need-one n0", "produce n0"],
            2_000,
        );
        world.verbs(
            &["crash n0", "crash n1", "crash n2", "start n0", "start n1"],
            1,
        );
        world.verbs(&["wait"], 5_000);
        world.verb("produce n0", 500) == ["acknowledged at 1"]
    };
    assert_eq!([0, 738].map(takes_writes), [true, false]);
}

/// Otherwise the last fetched batches of each partition would stay uncommitted in the follower's journal, and fill it.
#[test]
fn a_throttled_follower_hears_that_what_it_has_is_committed() {
    let plan = plan_of("journal_kib 256");
    let has_heard = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(
            &[
                "wait",
                "create n0 n1 n2",
                "throttle-followers n0",
                "throttle-rate n0",
            ],
            2_000,
        );
        world.verbs(&["cut-bulk n2"], 0);
        world.verbs(&["produce-much n0"; 8], 1_000);
        world.verbs(&["heal"], 6_000);
        let follower = world.replica_at(2);
        assert!(
            (1..8).contains(&follower.log().end()),
            "it is not throttled"
        );
        follower.high_watermark() == follower.log().end()
    };
    assert_eq!([0, 739].map(has_heard), [true, false]);
}

#[test]
fn a_batch_that_takes_seventy_seconds_on_the_wire_is_replicated() {
    let plan = plan_of("brokers 3");
    let end_of_follower = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(&["wait", "create n0 n1"], 2_000);
        world.links.us_per_byte = 9_000;
        world.disturb(1 << 50);
        world.verbs(&["need-one n0"], 500);
        world.verbs(&["produce-much n0"], 100_000);
        world.replica_at(1).log().end()
    };
    assert_eq!([0, 740].map(end_of_follower), [1, 0]);
}
