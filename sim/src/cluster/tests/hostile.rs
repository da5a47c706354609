//! Tests that no value in a field of a replication message makes a shard panic.
//!
//! Random bytes would never match a session. So the test alters a real run's datagrams just before a shard gets them,
//! and gives them to a copy of the shard for some turns. The copy's state is not judged, because peers are trusted.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use seedlog_core::contract::peer::PeerMessage;
use seedlog_core::contract::{Effects, Input};

use crate::choices::Choices;
use crate::cluster::scenario::plan::Plan;
use crate::cluster::world::node::Node;
use crate::cluster::world::{Options, World};

fn long(value: &mut i64, draw: &mut Choices) {
    let near = value.wrapping_add(draw.pick(&[-1_000, -3, -1, 1, 2, 1_000]));
    if draw.chance(1, 4) {
        *value = draw.pick(&[
            near,
            near,
            near,
            i64::MIN,
            -1,
            0,
            1 << 61,
            (1 << 62) - 1,
            i64::MAX - 1,
            i64::MAX,
        ]);
    }
}

fn int(value: &mut i32, draw: &mut Choices) {
    if draw.chance(1, 6) {
        *value = draw.pick(&[
            value.wrapping_sub(1),
            value.wrapping_add(1),
            i32::MIN,
            -1,
            0,
            i32::MAX,
        ]);
    }
}

/// May alter the first batch's base offset and leader epoch, which no checksum covers, and may truncate the bytes.
fn batches(pieces: &mut Vec<Bytes>, draw: &mut Choices) {
    let mut bytes = pieces.concat();
    if let Ok(mut header) = seedlog_core::batch::header_alone(&bytes) {
        long(&mut header.base_offset, draw);
        int(&mut header.leader_epoch, draw);
        bytes[..8].copy_from_slice(&header.base_offset.to_be_bytes());
        bytes[12..16].copy_from_slice(&header.leader_epoch.to_be_bytes());
        bytes.truncate(draw.pick(&[0, 70, usize::MAX, usize::MAX, usize::MAX]));
    }
    *pieces = vec![bytes.into()];
}

/// Alters a message. Returns its kind, and N if one in N of that kind is tried. `None` if there is nothing to alter.
fn alter(message: &mut PeerMessage, draw: &mut Choices) -> Option<(&'static str, u64)> {
    let mut longs = Vec::new();
    let mut ints = Vec::new();
    let mut counts = Vec::new();
    let kind = match message {
        PeerMessage::Pull(it) => {
            counts.extend([&mut it.session, &mut it.sequence]);
            for it in &mut it.positions {
                longs.push(&mut it.end);
                ints.extend([&mut it.leader_epoch, &mut it.last_epoch]);
            }
            longs.extend(
                it.progress
                    .iter_mut()
                    .flat_map(|it| [&mut it.start, &mut it.end, &mut it.cleaned_to]),
            );
            ("pull", 64)
        }
        PeerMessage::Pulled(it) => {
            counts.extend([&mut it.session, &mut it.sequence]);
            it.continuations
                .extend_from_within(..it.continuations.len() * usize::from(draw.chance(1, 4)));
            for it in &mut it.continuations {
                if draw.chance(1, 4) {
                    *[&mut it.diverging_end, &mut it.restart_at][draw.below(2) as usize] =
                        it.position.end;
                }
                longs.extend([
                    &mut it.position.end,
                    &mut it.diverging_end,
                    &mut it.restart_at,
                ]);
                ints.push(&mut it.diverging_epoch);
                batches(&mut it.batches, draw);
            }
            longs.extend(
                it.watermarks
                    .iter_mut()
                    .flat_map(|it| [&mut it.start, &mut it.offset, &mut it.cleaned_by_all]),
            );
            ("pulled", 16)
        }
        PeerMessage::CopyWanted(it) => {
            longs.push(&mut it.offset);
            ("copy-wanted", 2)
        }
        PeerMessage::Copied(it) => {
            longs.extend([&mut it.start, &mut it.high_watermark]);
            batches(&mut it.batches, draw);
            ("copied", 1)
        }
        _ => return None,
    };
    longs.iter_mut().for_each(|it| long(it, draw));
    ints.into_iter().for_each(|it| int(it, draw));
    for count in counts {
        if draw.chance(1, 20) {
            *count = draw.pick(&[0, u64::MAX - 1, u64::MAX]);
        }
    }
    longs.first().and(Some(kind))
}

fn go_on(node: &Node, shard: usize, now_us: u64, input: Input) {
    let mut shard = node.shards[shard].clone();
    let mut disk = node.disk.clone();
    let mut inputs = vec![input];
    for turn in 0..8 {
        let now = node.now(now_us + (400 << (2 * turn)));
        let mut out = Effects::default();
        inputs
            .drain(..)
            .for_each(|it| shard.handle(now, it, &mut out));
        shard.settle(now, &mut out);
        shard.check_turn();
        inputs.extend(out.disk.iter().map(|it| Input::Disk {
            op: it.op,
            result: disk.run(&it.request),
        }));
    }
}

#[test]
fn no_field_of_a_peer_makes_a_shard_panic() {
    lie(0);
}

#[test]
#[should_panic(expected = "message: Copied")]
fn a_log_start_that_is_taken_on_trust_is_found() {
    lie(696);
}

fn lie(bug: u16) {
    let seed: u64 =
        std::env::var("SEEDLOG_HOSTILE_SEED").map_or(0, |it| it.parse().expect("a number"));
    let faults = "at 3000 crash leader for 2000 value 1\nat 7000 rot n0 for 0 value 2\nat 8000 rot n1 for 0 value 3";
    let plan: Plan =
        format!("seed {seed}\njournal_kib 256\nleast_copies 2\nchaos_ms 9000\n{faults}")
            .parse()
            .expect("a plan");
    let mut world = World::new(
        &plan,
        Options {
            bug,
            ..Options::default()
        },
    );
    let mut draw = Choices::new(seed, "hostile", 0);
    let mut tried = BTreeMap::<_, u32>::new();
    let mut seen = BTreeMap::new();
    while !world.is_over() {
        world.step().expect("the run itself holds");
        for (node, (shard, thread)) in world
            .nodes
            .iter()
            .flat_map(|it| std::iter::repeat(it).zip(it.threads.iter().enumerate()))
        {
            let Some(Input::Peer(datagram)) = thread.inbox.front() else {
                continue;
            };
            let is_new = seen.insert((node.id, shard), thread.turns) != Some(thread.turns);
            for _ in 0..8 * usize::from(is_new) {
                let mut datagram = datagram.clone();
                if let Some((kind, _)) =
                    alter(&mut datagram.message, &mut draw).filter(|it| draw.chance(1, it.1))
                {
                    *tried.entry(kind).or_default() += 1;
                    let went = catch_unwind(AssertUnwindSafe(|| {
                        go_on(node, shard, world.now_us, Input::Peer(datagram.clone()))
                    }));
                    assert!(went.is_ok(), "{:.900}", format!("{datagram:?}"));
                }
            }
        }
    }
    assert_eq!(
        tried.values().filter(|it| **it >= 10).count(),
        4,
        "{tried:?}"
    );
}
