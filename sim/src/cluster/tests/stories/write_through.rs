//! Stories of write-through in situations that the clients of seeds never cause.

use super::*;
use crate::cluster::check::commits::Commits;
use crate::cluster::world::node::ShardAddress;

const PLAN: &str = "journal_kib 256\nthrough_bytes 1";

/// Returns a world with three replicas, each of which has written its last batches through to a segment.
fn writing_through(plan: &Plan, bug: u16) -> World {
    let mut world = without_clients(plan, bug);
    world.verbs(&["wait", "create n0 n1 n2"], 2_000);
    world.verbs(&["produce-much n0"; 30], 50);
    world.verbs(&["produce n0"], 1_000);
    assert!((0..3).all(|node| world.replica_at(node).log().through_bytes() > 0));
    world
}

/// Returns the number of brokers that would find an extent in their journal if they restarted now.
fn with_extents(world: &World) -> usize {
    let nodes = world.nodes.iter();
    nodes
        .filter(|it| it.disk.has_an_extent(it.shards[0].config()))
        .count()
}

/// Crashes a node, and damages the batch at this offset, which is written through and still in the tail.
fn crash_and_damage(world: &mut World, node: usize, offset: i64) {
    let log = world.replica_at(node).log();
    let batch = log.tail().iter().find(|it| it.row.base == offset);
    let position = batch.expect("it is in the tail").row.position;
    let file = log.segment_path(log.file_of(offset).expect("it is written through"));
    world.verb(&format!("crash n{node}"), 0);
    let node = &mut world.nodes[node];
    node.disk.patch(&file, position as usize + 30, b"rot");
    let next = ShardAddress {
        life: node.life + 1,
        ..node.place(0)
    };
    world.damage.strike_file(next, &file);
}

#[test]
fn below_level_3_journals_give_up_their_extents_and_take_no_more() {
    let plan = plan_of(PLAN);
    let counts = |bug| {
        let mut world = writing_through(&plan, bug);
        let before = with_extents(&world);
        assert_eq!(world.verb("downgrade n0", 3_000), ["answered NONE"]);
        let idle = with_extents(&world);
        world.verbs(&["produce-much n0"; 3], 50);
        [before, idle, with_extents(&world)]
    };
    assert_eq!([0, 744].map(counts), [[3, 0, 0], [3, 3, 3]]);
}

#[test]
fn a_topic_that_is_compacted_from_now_on_keeps_what_was_written_through() {
    let plan = plan_of(PLAN);
    let outcome = |bug| {
        let mut world = writing_through(&plan, bug);
        // This batch stays uncommitted, and so in the tail, while compaction is overdue.
        world.verbs(&["need-three n0", "cut-bulk n2", "produce n0"], 100);
        world.verbs(&["compact n0", "compact-soon n0"], 6_000);
        let log = world.replica_at(0).log();
        let is_kept = log.through_bytes() > 0 && log.swaps() == 0;
        world.verbs(&["heal"], 15_000);
        let log = world.replica_at(0).log();
        (is_kept, log.tail().is_empty() && log.swaps() > 0)
    };
    assert_eq!(outcome(0), (true, true));
}

#[test]
fn a_start_reads_what_is_written_through_and_not_committed_from_its_segment() {
    let plan = plan_of(PLAN);
    let mut world = writing_through(&plan, 0);
    world.verbs(&["crash n1", "crash n2"], 0);
    world.verbs(&["produce n0", "produce n0"], 50);
    let end = world.replica_at(0).log().end();
    world.verbs(&["power-loss n0", "start n0"], 1_000);
    let log = world.replica_at(0).log();
    let cold = log.tail().iter().filter(|it| log.is_cold(it)).count();
    assert_eq!((cold, log.end()), (2, end));
    world.verbs(&["start n1"], 12_000);
    world.verbs(&["start n2"], 12_000);
    assert!((0..3).all(|node| world.replica_at(node).high_watermark() == end));
    assert_eq!(world.audit().err(), None);
}

#[test]
fn a_leader_that_cannot_read_what_only_it_has_resigns_and_cuts_that_off() {
    let plan = plan_of(&format!("{PLAN}\nbrokers 3"));
    let takes_writes = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(&["wait", "create n0 n1"], 2_000);
        world.verbs(&["produce-much n0"; 30], 50);
        world.verbs(&["crash n1", "produce n0"], 0);
        world.verbs(&["wait"], 12_000);
        let log = world.replica_at(0).log();
        let last = log.tail().back().expect("it is not committed").row;
        crash_and_damage(&mut world, 0, last.base);
        world.verbs(&["start n0", "start n1", "wait"], 12_000);
        let responses = ["produce n0", "produce n1"].map(|it| world.verb(it, 500));
        responses.concat().contains(&"acknowledged at 30".into()) && world.is_whole().is_ok()
    };
    assert_eq!([0, 745].map(takes_writes), [true, false]);
}

/// Neither repair can begin before the last batch is committed, and that commit needs the new replica.
#[test]
fn damaged_replicas_lead_in_turn_until_a_new_one_has_caught_up() {
    let plan = plan_of(PLAN);
    let recovers = |bug| {
        let mut world = writing_through(&plan, bug);
        world.verbs(&["need-three n0", "produce n0", "produce n0"], 100);
        world.verbs(&["cut-bulk n2", "produce n0"], 100);
        let end = world.replica_at(0).log().end();
        world.verbs(&["wipe n2"], 0);
        crash_and_damage(&mut world, 0, end - 3);
        crash_and_damage(&mut world, 1, end - 2);
        world.verbs(&["heal", "start n0", "start n1", "start n2"], 10_000);
        let replicas = [0, 1, 2].map(|node| world.replica_at(node));
        replicas.map(|it| it.high_watermark() == end && it.log().faulty().is_empty())
    };
    assert_eq!([0, 757].map(recovers), [[true; 3], [false; 3]]);
}

#[test]
fn the_judge_rejects_a_commit_of_another_batch_than_was_appended_there() {
    let plan = plan_of(PLAN);
    let worlds = ["produce n0", "produce-much n0"].map(|verb| {
        let mut world = without_clients(&plan, 0);
        world.verbs(&["wait", "create n0 n1 n2", verb], 2_000);
        world
    });
    let verdict = |second: &World| {
        let mut commits = Commits::default();
        assert_eq!(commits.compare(worlds[0].replica_at(0), 0, false), Ok(()));
        commits.compare(second.replica_at(1), 0, false).err()
    };
    assert_eq!(verdict(&worlds[0]), None);
    let (_, why) = verdict(&worlds[1]).expect("they differ");
    assert!(why.contains("has appended another"), "{why}");
}
