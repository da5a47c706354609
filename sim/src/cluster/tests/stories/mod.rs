//! Scripted tests of a cluster. A golden file in `sim/tests/cluster` has verbs, and below `----` the effects of each.
//! `REWRITE=1 cargo test -p seedlog-sim stories` rewrites the golden files. Read the diff before you keep it.
//!
//! No other clients run, and the checkers look inside the brokers. A verb is a request, `start`, `heal`, `wait`, or a
//! fault that lasts until `heal`. In a golden file, 0.5 s passes after each verb, and 6 s after `wait`.

mod blocked_leaders;
mod commit_cost;
mod coordinators;
mod followers;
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
use crate::cluster::clients::{Route, probes};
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
                return format!("acknowledged at {}", returned.base_offset);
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
            );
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

fn route_of(world: &World) -> Route {
    Route {
        id: world.history.metadata.partition(TOPIC, 0),
        name: TOPIC.into(),
        ..Route::default()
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
