//! Tests each rule that no planted bug reaches first, by tampering with a world until the rule rejects it.

use std::sync::Arc;

use seedlog_core::api::*;
use seedlog_core::contract::{CloseReason, Effects, Input, Note, TransactionEvent};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{CallId, ConnId};
use seedlog_core::image::{ConfigsRecord, Record};
use seedlog_core::metadata::OFFSETS_TOPIC;
use seedlog_net::consumer::topic_ref;

use crate::cluster::clients::probes;
use crate::cluster::history::{Phase, Promise};
use crate::cluster::scenario::plan::Plan;
use crate::cluster::scenario::workload::PLAIN;
use crate::cluster::world::{Event, Options, World};
use crate::kernel::Host;

fn new_world(header: &str) -> World {
    let pace = if header.contains("pace_ms") {
        ""
    } else {
        "pace_ms 50"
    };
    let plan: Plan = format!("chaos_ms 1500\n{pace}\n{header}")
        .parse()
        .expect("it is a plan");
    World::new(&plan, Options::default())
}

fn world_at(header: &str, phase: Phase) -> World {
    let mut world = new_world(header);
    while world.history.phase != phase {
        assert_eq!(world.step(), Ok(()));
    }
    world
}

/// Runs a plan without faults, and applies `doctor` before each step of `phase`. Returns the rule that the run breaks.
fn rule(header: &str, phase: Phase, doctor: impl Fn(&mut World)) -> &'static str {
    let mut world = new_world(header);
    while !world.is_over() {
        if world.history.phase == phase {
            doctor(&mut world);
        }
        if let Err((rule, _)) = world.step() {
            return rule;
        }
    }
    "none"
}

/// Like `rule`, but applies `doctor` to each response just before its client receives it.
fn rule_of_answers(header: &str, phase: Phase, doctor: impl Fn(&mut Response)) -> &'static str {
    rule(header, phase, |world| {
        if let Some(Event::Response(_, Some((_, response)))) = world.queue.first_mut() {
            doctor(response);
        }
    })
}

/// Returns the rule that n0 breaks if it sends this response to this request.
fn rule_of_exchange(
    world: &mut World,
    request: &Request,
    response: Response,
) -> Option<&'static str> {
    let place = world.nodes[0].place(0);
    let conn = ConnId(0);
    let call = CallId(0);
    world.note_request(place, (conn, call), request, 0);
    let mut out = Effects::default();
    out.replies.push((conn, call, response));
    world.check_responses(place, &out).err().map(|it| it.0)
}

/// Most rules need no peers, and one broker is cheap.
const ONE: &str = "brokers 1";

#[test]
fn wrong_answers_about_logs_are_rejected() {
    assert_eq!(rule_of_answers(ONE, Phase::Chaos, |_| {}), "none");
    // Only the response to a lookup by time has a timestamp.
    let tells = |by_time: bool, offset: i64| {
        move |it: &mut Response| {
            if let Response::ListOffsets(it) = it {
                let is_plain = it.topics[0].topic.name == PLAIN;
                let row = &mut it.topics[0].partitions[0];
                if is_plain && (row.timestamp >= 0) == by_time {
                    row.offset = offset;
                }
            }
        }
    };
    let goes_back = tells(false, 0);
    let finds_nothing = tells(true, -1);
    assert_eq!(
        rule_of_answers("brokers 1\npace_ms 10", Phase::Chaos, finds_nothing),
        "wrong-time"
    );
    assert_eq!(
        rule_of_answers("brokers 1\npace_ms 10", Phase::Chaos, goes_back),
        "end-back"
    );
    let flips = |it: &mut Response| {
        if let Response::Fetch(it) = it {
            let pieces = &mut it.topics[0].partitions[0].records;
            let mut bytes = pieces.concat();
            bytes.last_mut().into_iter().for_each(|it| *it ^= 1);
            *pieces = vec![bytes.into()];
        }
    };
    assert_eq!(rule_of_answers(ONE, Phase::Reading, flips), "garbled");
    let refuses = |it: &mut Response| {
        if let Response::Fetch(it) = it {
            it.topics[0].partitions[0].error = ErrorCode::NotLeaderOrFollower;
        }
    };
    assert_eq!(rule_of_answers(ONE, Phase::Reading, refuses), "no-reads");
    let withholds = |it: &mut Response| {
        if let Response::Fetch(it) = it {
            it.topics[0].partitions[0].records.clear();
        }
    };
    assert_eq!(rule_of_answers(ONE, Phase::Reading, withholds), "no-reads");
}

#[test]
fn wrong_answers_about_groups_and_voters_are_rejected() {
    let loads = |it: &mut Response| {
        if let Response::OffsetFetch(it) = it {
            it.groups[0].error = ErrorCode::CoordinatorLoadInProgress;
        }
    };
    assert_eq!(rule_of_answers(ONE, Phase::Reading, loads), "not-served");
    let forgets = |it: &mut Response| {
        if let Response::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse { error, .. }) = it {
            *error = ErrorCode::UnknownMemberId;
        }
    };
    assert_eq!(
        rule_of_answers("brokers 1\nmembers 2", Phase::Reading, forgets),
        "evicted"
    );
    let pretends = |it: &mut Response| {
        if let Response::RemoveRaftVoter(it) = it {
            it.error = ErrorCode::None;
        }
    };
    assert_eq!(
        rule_of_answers("brokers 1\noperator 1", Phase::Chaos, pretends),
        "change-lost"
    );
}

#[test]
fn a_cluster_that_does_not_rest_is_rejected() {
    let at_rest = |doctor: &dyn Fn(&mut World)| rule(ONE, Phase::Resting, doctor);
    assert_eq!(at_rest(&|it| it.monitor.changed_us = it.now_us), "no-rest");
    assert_eq!(at_rest(&|it| it.datagrams += 10), "chatter");
    assert_eq!(
        at_rest(&|it| it.nodes[0].disk.put("topics/left/0.log", "x".into())),
        "leak"
    );
    let connects = |it: &mut World| {
        if it.now_us == it.history.phase_since_us {
            let conn = ConnId(it.events << 32);
            it.host(0).deliver(0, Input::Connect { conn });
        }
    };
    assert_eq!(at_rest(&connects), "leak");
    let renames = |it: &mut World| {
        it.monitor
            .commits
            .values_mut()
            .flat_map(|it| it.batches.values_mut())
            .for_each(|it| it.0.producer_id = 999)
    };
    assert_eq!(at_rest(&renames), "producers");
}

#[test]
fn what_no_shard_may_send_is_rejected() {
    let cuts_short = |world: &mut World| {
        if let Some(Event::Datagram(bytes)) = world.queue.first_mut() {
            bytes.truncate(5);
        }
    };
    assert_eq!(rule("", Phase::Chaos, cuts_short), "datagram");
    let closes = |world: &mut World| {
        let Some(conn) = world.connection(1, 0) else {
            return;
        };
        world.host(0).closed(0, conn, CloseReason::Idle);
    };
    assert_eq!(rule(ONE, Phase::Writing, closes), "closed");
}

#[test]
fn a_call_without_a_response_is_rejected_unless_a_fault_explains_it() {
    let swallows = |world: &mut World| {
        if let Some(Event::Response(conn, Some(_))) = world.queue.first_mut() {
            *conn = ConnId(0);
        }
    };
    assert_eq!(rule(ONE, Phase::Reading, swallows), "hung-call");
    let is_troubled = |world: &mut World| {
        swallows(world);
        world.disturb(world.now_us);
    };
    assert_eq!(rule(ONE, Phase::Reading, is_troubled), "no-reads");
}

#[test]
fn only_a_power_cut_shows_what_was_never_synced() {
    let rule = |faults: &str| {
        let plan = format!("chaos_ms 2000\n{faults}")
            .parse()
            .expect("it is a plan");
        // Bug 411 leaves the local store unsynced.
        crate::cluster::run(
            &plan,
            Options {
                bug: 411,
                ..Options::default()
            },
        )
        .rule()
    };
    assert_eq!(rule(""), None);
    assert_ne!(
        rule(
            "at 1000 power-cut-oracle n0 for 0 value 1\nat 1500 power-cut-oracle n0 for 0 value 2"
        ),
        None
    );
}

#[test]
fn what_was_acknowledged_and_is_not_there_is_rejected() {
    let forgets = |it: &mut Response| {
        if let Response::OffsetFetch(it) = it {
            it.groups[0]
                .topics
                .iter_mut()
                .for_each(|it| it.partitions[0].offset = -1);
        }
    };
    assert_eq!(rule_of_answers(ONE, Phase::Reading, forgets), "commit-lost");
    let invents = |it: &mut Response| {
        if let Response::CreateTopics(it) = it {
            it.topics[0].id.0[0] ^= 1;
        }
    };
    assert_eq!(rule_of_answers(ONE, Phase::Chaos, invents), "topic-change");
    let returns_corrupt_message = |it: &mut Response| {
        if let Response::Produce(it) = it {
            it.topics[0].partitions[0].error = ErrorCode::CorruptMessage;
        }
    };
    assert_eq!(
        rule_of_answers(ONE, Phase::Writing, returns_corrupt_message),
        "implausible"
    );
}

#[test]
fn a_coordinator_that_differs_from_its_committed_log_is_rejected() {
    let hide_records = |world: &mut World| {
        let offsets = world.monitor.newest().names()[OFFSETS_TOPIC];
        for (_, commits) in world
            .monitor
            .commits
            .iter_mut()
            .filter(|it| it.0.topic == offsets)
        {
            commits.batches.clear();
        }
    };
    let hide_all = |world: &mut World| {
        world.groups = Default::default();
        hide_records(world);
    };
    assert_eq!(rule(ONE, Phase::Reading, hide_all), "uncommitted-state");
}

#[test]
fn a_log_that_keeps_a_silent_member_is_rejected() {
    let mut world = new_world("brokers 1\nmembers 3");
    while world.groups.check_empty().is_ok() {
        assert_eq!(world.step(), Ok(()));
    }
    let mut earlier = world.groups.clone();
    let mut verdict = Ok(());
    while verdict.is_ok() && !world.is_over() {
        if world.history.phase == Phase::Resting
            && matches!(world.queue.first_mut(), Some(Event::Look))
        {
            std::mem::swap(&mut world.groups, &mut earlier);
            verdict = world.step();
            std::mem::swap(&mut world.groups, &mut earlier);
        } else {
            verdict = world.step();
        }
    }
    assert_eq!(verdict.map_err(|it| it.0), Err("ghost-member"));
}

#[test]
fn a_cluster_that_gives_in_to_load_or_to_bad_input_is_rejected() {
    let fails = |it: &mut World| {
        it.history
            .goodput
            .iter_mut()
            .step_by(5)
            .for_each(|it| *it = false)
    };
    assert_eq!(rule("brokers 1\nsustained 1", Phase::Chaos, |_| {}), "none");
    assert_eq!(
        rule("brokers 1\nsustained 1", Phase::Chaos, fails),
        "no-goodput"
    );
    let loses_one = |it: &mut World| {
        if it.steady_epoch.is_some() && it.nodes[1].is_up() {
            it.kill(1, u64::MAX);
        }
    };
    assert_eq!(rule("", Phase::Chaos, loses_one), "unseated");
    let grants = |it: &mut Response| {
        if let Response::AlterPartitionReassignments(it) = it {
            it.topics[0].partitions[0].error = ErrorCode::None;
        }
    };
    assert_eq!(
        rule_of_answers("brokers 1\nabuser 1\npace_ms 10", Phase::Chaos, grants),
        "abuse-taken"
    );
}

#[test]
fn a_sound_broker_that_does_not_serve_is_rejected() {
    let mut world = world_at(ONE, Phase::Resting);
    let mut rule = |request: &Request, response| rule_of_exchange(&mut world, request, response);
    let fetch = Request::Fetch(probes::fetch(topic_ref(PLAIN), 0, 0));
    let partitions = vec![PartitionFetched {
        error: ErrorCode::NotLeaderOrFollower,
        ..Default::default()
    }];
    let topics = vec![TopicFetched {
        topic: topic_ref(PLAIN),
        partitions,
    }];
    assert_eq!(
        rule(
            &fetch,
            Response::Fetch(FetchResponse {
                topics,
                ..Default::default()
            })
        ),
        Some("unavailable")
    );
    let heartbeat = Request::Heartbeat(HeartbeatRequest {
        group_id: "g".into(),
        ..Default::default()
    });
    let loads = HeartbeatResponse {
        error: ErrorCode::CoordinatorLoadInProgress,
    };
    assert_eq!(
        rule(&heartbeat, Response::Heartbeat(loads)),
        Some("unavailable")
    );
}

#[test]
fn a_fetch_that_withholds_committed_records_is_rejected() {
    let mut world = world_at(ONE, Phase::Resting);
    let end = world.monitor.commits[&super::first_of(&world, PLAIN)].end;
    let partitions = vec![PartitionFetched {
        high_watermark: end,
        last_stable_offset: end,
        log_start_offset: 0,
        ..Default::default()
    }];
    let response = Response::Fetch(FetchResponse {
        topics: vec![TopicFetched::new(topic_ref(PLAIN), partitions)],
        ..Default::default()
    });
    let rules = [end, 0].map(|offset| {
        let fetch = Request::Fetch(probes::fetch(topic_ref(PLAIN), offset, 0));
        rule_of_exchange(&mut world, &fetch, response.clone())
    });
    assert_eq!(rules, [None, Some("empty-fetch")]);
}

#[test]
fn a_transaction_that_times_out_early_is_rejected() {
    let plan = "sim 3\nbrokers 1\nwith transactions".parse();
    let mut world = World::new(&plan.expect("it is a plan"), Options::default());
    let id = "writer-0".to_string();
    while !world.transactions.ledgers.versions.contains_key(&id) {
        assert_eq!(world.step(), Ok(()));
    }
    let timed_out = Note::Transaction(TransactionEvent::TimedOut { id });
    let verdict = world.note(world.nodes[0].place(0), &timed_out);
    assert_eq!(verdict.map_err(|it| it.0), Err("early-timeout"));
}

#[test]
fn three_brokers_without_a_min_isr_are_rejected() {
    let mut world = world_at("", Phase::Reading);
    world.history.sound_us = Some(0);
    assert_eq!(world.check_default_min_isr(), Ok(()));
    let image = world.monitor.images.values_mut().next_back();
    let image = image.expect("there is metadata");
    let none = ConfigsRecord {
        resource_type: RESOURCE_BROKER,
        ..Default::default()
    };
    image.apply(&[Record::Configs(none)], image.offset());
    let verdict = world.check_default_min_isr();
    assert_eq!(verdict.map_err(|it| it.0), Err("min-isr-default"));
}

#[test]
fn a_broker_that_expires_too_late_is_rejected() {
    let is_later = |it: &mut World| Arc::make_mut(&mut it.plan).expiry_days = 8;
    assert_eq!(
        rule("brokers 1\nexpiry_days 2", Phase::Expiring, is_later),
        "not-expired"
    );
}

#[test]
fn a_recovery_that_loses_what_a_survivor_had_committed_is_rejected() {
    let mut world = world_at("", Phase::Reading);
    assert_eq!(world.clone().lose_quorum(1), Ok(()));
    for held in world
        .monitor
        .commits
        .values_mut()
        .flat_map(|it| it.held.values_mut())
    {
        held.offsets.watermark += 1_000;
        held.offsets.durable += 1_000;
    }
    assert_eq!(world.lose_quorum(1).map_err(|it| it.0), Err("recovery"));
}

#[test]
fn a_feature_level_that_is_acknowledged_in_vain_is_rejected() {
    let pretends = |it: &mut World| it.history.promises.push(Promise::Level(1));
    assert_eq!(rule(ONE, Phase::Writing, pretends), "feature-level");
}
