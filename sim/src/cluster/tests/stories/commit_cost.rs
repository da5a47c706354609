//! Counts the turns and datagrams of a small commit. Each of them wakes a thread of a real broker.

use seedlog_core::codec::{Form, Reader};
use seedlog_core::contract::peer::Datagram;
use seedlog_core::ids::ConnId;

use super::{answer, plan_of, request, without_clients};
use crate::cluster::world::{Event, World};

const COMMITS: u64 = 100;
/// The time between commits. It is below the 20 ms after which an idle shard attests its journal.
const PACE_US: u64 = 15_000;

/// Returns a world with a partition of three replicas, whose leader n0 has committed a record.
fn replicated() -> World {
    let mut world = without_clients(&plan_of("shards 1\nlatency_us 200\njournal_kib 65536"), 0);
    world.verbs(&["wait", "create n0 n1 n2", "produce n0"], 2_000);
    world
}

impl World {
    /// Returns the total number of turns of the shards that hold partitions.
    fn turns(&self) -> u64 {
        self.nodes.iter().map(|it| it.threads[0].turns).sum()
    }

    /// Commits records one at a time, and returns the number of bulk datagrams that arrive meanwhile.
    fn commit_slowly(&mut self, conn: ConnId, records: u64) -> u64 {
        let mut datagrams = 0;
        let mut acknowledged = 0;
        for _ in 0..records {
            self.send_request(conn, &request("produce", &[], self.now_us), None);
            let until_us = self.now_us + PACE_US;
            self.queue.push(until_us, Event::Response(ConnId(0), None));
            while self.now_us < until_us {
                match self.queue.first_mut() {
                    Some(Event::Response(_, Some((_, response)))) => {
                        acknowledged += u64::from(answer(response).starts_with("acknowledged"));
                        self.queue.pop();
                        continue;
                    }
                    Some(Event::Datagram(bytes)) => {
                        let it = Datagram::read(&mut Reader::new(bytes.clone(), 0, Form::Flexible));
                        datagrams += u64::from(it.expect("a datagram").is_bulk());
                    }
                    _ => {}
                }
                self.step().expect("no rule is broken");
            }
        }
        assert_eq!(acknowledged, records);
        datagrams
    }

    /// Returns the number of offsets by which this node's high watermark trails the leader's.
    fn watermark_lag(&self, node: usize) -> i64 {
        self.replica_at(0).high_watermark() - self.replica_at(node).high_watermark()
    }
}

#[test]
fn a_small_commit_takes_four_datagrams_and_few_turns() {
    let mut world = replicated();
    let conn = world.connect(0, 0).expect("it listens");
    world.commit_slowly(conn, 1);
    let before = world.turns();
    let datagrams = world.commit_slowly(conn, COMMITS);
    let turns = world.turns() - before;
    assert_eq!(datagrams, 4 * COMMITS);
    // The leader takes five turns: the request, its sync, two reports and the sent response. Each follower takes two:
    // the batch and its sync. The simulator adds the rest by splitting requests and by firing postponed timers.
    assert!(turns <= 13 * COMMITS, "{turns} turns");
}

#[test]
fn a_follower_hears_of_a_commit_at_once_if_it_has_consumers_and_else_by_a_keepalive() {
    let mut world = replicated();
    world.verbs(&["fetch n1"], 500);
    let conn = world.connect(0, 0).expect("it listens");
    world.commit_slowly(conn, 2);
    assert_eq!([1, 2].map(|it| world.watermark_lag(it)), [0, 1]);
    world.verbs(&["wait"], 250);
    assert_eq!(world.watermark_lag(2), 0);
}

#[test]
fn a_follower_hears_of_a_commit_at_once_if_a_successor_could_not_commit_it() {
    let mut world = replicated();
    world.verbs(&["need-three n0"], 500);
    let conn = world.connect(0, 0).expect("it listens");
    world.commit_slowly(conn, 1);
    assert_eq!(world.commit_slowly(conn, COMMITS), 6 * COMMITS);
    assert_eq!([1, 2].map(|it| world.watermark_lag(it)), [0, 0]);
}

#[test]
fn brokers_that_hand_over_together_keep_no_uncommitted_tail() {
    let mut world = replicated();
    let conn = world.connect(0, 0).expect("it listens");
    world.commit_slowly(conn, 2);
    assert_eq!([1, 2].map(|it| world.watermark_lag(it)), [1, 1]);
    world.verbs(&["hand-over n0", "hand-over n1", "hand-over n2"], 0);
    world.verbs(&["wait"], 1);
    assert_eq!([1, 2].map(|it| world.watermark_lag(it)), [0, 0]);
}
