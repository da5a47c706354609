//! Tests which writes wait for journal space, and which may overtake them.

use seedlog_core::disk::DiskError;

use super::*;

/// Starts a broker of one shard on a full disk, whose journal accepts no more batches.
fn without_room() -> World {
    let mut world = World::start(1);
    world.topic("a", 1);
    world.topic("b", 1);
    fill_disk_and_journal(&mut world);
    world
}

fn fill_disk_and_journal(world: &mut World) {
    world.stall_writes("topics/");
    world.disk.full = true;
    produce_until_refused(world);
}

/// Produces to topic `a` until the journal refuses a batch of 5,000 bytes.
fn produce_until_refused(world: &mut World) {
    let mut errors =
        (0..1_000).map(|_| produced(world.ask(0, produce("a", 0, -1, batch(5_000)))).0);
    assert!(
        errors.any(|error| error == ErrorCode::KafkaStorageError),
        "the journal has no end"
    );
}

/// Produces large batches to topic `a` while the journal can neither grow nor free space, until one must wait.
/// Returns that request, and the number of batches that were acknowledged before it.
fn produce_until_blocked(world: &mut World) -> (RequestId, i64) {
    world.stall_disk(|request| match request {
        DiskRequest::Allocate { .. } => true,
        DiskRequest::Write { file, .. } => file.starts_with("topics/"),
        _ => false,
    });
    for offset in 0..100 {
        let id = world.queue(0, produce("a", 0, -1, batch(100_000)), 100);
        world.run();
        match world.take_response(id) {
            Some(response) => assert_eq!(produced(response), (ErrorCode::None, offset)),
            None => return (id, offset),
        }
    }
    panic!("the journal has no end");
}

/// Builds a CreateTopics request for a topic of one partition.
pub(super) fn create(name: &str, configs: &[(&str, &str)]) -> Request {
    let configs = configs.iter();
    let configs = configs.map(|(name, value)| NewConfig::new(name, value));
    Request::CreateTopics(CreateTopicsRequest {
        topics: vec![NewTopic {
            name: name.into(),
            partitions: 1,
            replication_factor: -1,
            configs: configs.collect(),
            ..NewTopic::default()
        }],
        timeout_ms: i32::MAX,
        ..CreateTopicsRequest::default()
    })
}

pub(super) fn created(response: Option<Response>) -> Option<ErrorCode> {
    match response {
        Some(Response::CreateTopics(told)) => Some(told.topics[0].error),
        None => None,
        other => panic!("{other:?}"),
    }
}

#[test]
fn topics_can_be_deleted_where_there_is_no_room_for_new_ones() {
    let mut world = without_room();
    // The metadata journal cannot free space either.
    world.stall_writes("journal/metadata/");
    // The config is about as large as this journal allows. With `validate_only`, the request blocks no other.
    let zeros = format!("{}1", "0".repeat(200_000));
    let mut large = create("large", &[("retention.ms", &zeros)]);
    if let Request::CreateTopics(request) = &mut large {
        request.validate_only = true;
    }
    let throttled = (0..1_000).find(|number| {
        world.topic(&format!("first-{number}"), 1);
        created(Some(world.ask(1, large.clone()))) == Some(ErrorCode::ThrottlingQuotaExceeded)
    });
    assert!(throttled > Some(0));
    let mut made = 0;
    let waits = loop {
        let call = world.queue(1, create(&format!("new-{made}"), &[]), 100);
        world.run();
        world.pass(100);
        match created(world.take_response(call)) {
            Some(error) => assert_eq!(error, ErrorCode::None),
            None => break call,
        }
        made += 1;
        assert!(made < 1_000);
    };
    assert!(made > 0);
    let delete = Request::DeleteTopics(DeleteTopicsRequest {
        topics: vec![named("b").into()],
        topic_names: Vec::new(),
        timeout_ms: 1_000,
    });
    let Response::DeleteTopics(told) = world.ask(2, delete) else {
        panic!("an answer to something else");
    };
    assert_eq!(told.topics[0].error, ErrorCode::None);
    // The creation still waits. Its memory is released when its client disconnects.
    assert_eq!((world.take_response(waits), world.held()), (None, 100));
    let conn = ConnId(1);
    world.inputs.push_back((0, Input::Hangup { conn }));
    world.run();
    assert_eq!(world.held(), 0);
}

/// A partition whose files can never be written must fail only its own producers.
#[test]
fn a_partition_that_cannot_be_written_shows_before_its_tail_is_too_large_to_be_carried() {
    assert_finds(Bug::CarriedBatchInOldBlock, || {
        let mut world = World::start(1);
        world.topic("dead", 1);
        world.topic("good", 1);
        world.disk.broken = Some("topics/dead".into());
        let mut send = |conn, topic| {
            let Response::Produce(told) = world.ask(conn, produce(topic, 0, -1, batch(20_000)))
            else {
                panic!("an answer to something else");
            };
            told.topics[0].partitions[0].error
        };
        // The partition's tail may fill half of the ring, which holds nothing else yet.
        let refused = (0..200).filter(|_| send(0, "dead") != ErrorCode::None);
        assert!(refused.count() > 0);
        for _ in 0..400 {
            assert_eq!(send(2, "good"), ErrorCode::None);
        }
    });
}

/// Each deletion uses a page of the ring. The deletion that would free disk space may come when no page is left.
#[test]
fn a_deleted_topic_makes_room_though_the_ring_has_no_page_left_to_say_so() {
    let mut world = without_room();
    let folder = format!(
        "{}/",
        world.shards[0]
            .replicas()
            .find(|it| it.log().end() == 0)
            .expect("b")
            .log()
            .dir()
    );
    world
        .disk
        .files
        .insert(format!("{folder}00000000000000000000.log"), vec![0; 10]);
    for name in (0..200)
        .map(|number| format!("new-{number}"))
        .chain(["b".into()])
    {
        assert!(
            world
                .disk
                .files
                .keys()
                .any(|file| file.starts_with(&folder))
        );
        world.ask(1, create(&name, &[]));
        let topics = vec![named(&name).into()];
        world.ask(
            1,
            Request::DeleteTopics(DeleteTopicsRequest {
                topics,
                ..Default::default()
            }),
        );
    }
    assert!(
        !world
            .disk
            .files
            .keys()
            .any(|file| file.starts_with(&folder))
    );
}

#[test]
fn a_small_batch_stays_behind_a_large_one_that_waits_for_journal_space() {
    assert_finds(Bug::SmallBatchOvertakesBlocked, || {
        let mut world = World::start(1);
        world.topic("a", 1);
        let (large, offset) = produce_until_blocked(&mut world);
        let small = world.queue(0, produce("a", 0, -1, batch(10)), 100);
        world.run();
        world.resume_disk();
        assert_eq!(
            [large, small].map(|id| produced(world.wait(id))),
            [(ErrorCode::None, offset), (ErrorCode::None, offset + 1)]
        );
    });
}

#[test]
fn a_journal_that_cannot_grow_refuses_batches_and_does_not_halt() {
    assert_finds(Bug::RingGrowsBeforeFile, || {
        let mut world = World::start(1);
        world.topic("a", 1);
        world.disk.full = true;
        // A write beyond the end of the journal needs new space too. No segment is written, so no space is freed.
        world.hook_disk(|disk, request| match request {
            DiskRequest::Write { file, .. } if file.starts_with("topics/") => None,
            DiskRequest::Write {
                file,
                offset,
                pieces,
                ..
            } if file.ends_with(".ring")
                && *offset as usize + pieces.concat().len() > disk.files[&**file].len() =>
            {
                Some(Err(DiskError::NoSpace))
            }
            _ => Some(disk.run(request.clone())),
        });
        produce_until_refused(&mut world);
    });
}

/// An error would make the producer report a batch as failed that is in the log.
#[test]
fn a_retried_batch_is_acknowledged_although_the_journal_is_full() {
    assert_finds(Bug::DuplicateNeedsJournalSpace, || {
        let mut world = World::start(1);
        world.topic("a", 1);
        let spec = BatchSpec {
            producer_id: 7,
            producer_epoch: 0,
            base_sequence: 0,
            ..BatchSpec::plain(world.now.wall_ms)
        };
        let request = produce("a", 0, -1, build_batch(spec, &[(None, &[7; 5_000][..])]));
        assert_eq!(
            produced(world.ask(0, request.clone())),
            (ErrorCode::None, 0)
        );
        fill_disk_and_journal(&mut world);
        assert_eq!(produced(world.ask(0, request)), (ErrorCode::None, 0));
    });
}

const TAIL_BYTES: u64 = 200_000;

fn with_little_memory(partitions: i32) -> World {
    let mut world = World::within(
        1,
        Limits {
            tail_bytes: TAIL_BYTES,
            produce_bytes: 1 << 20,
            ..LIMITS
        },
    );
    world.topic("a", partitions);
    world
}

fn tail_bytes(world: &World) -> u64 {
    world.shards[0]
        .replicas()
        .map(|it| it.log().tail_bytes())
        .sum()
}

/// Returns the peak bytes in tails while 300 batches of this size go to these partitions in turn.
fn most_held(world: &mut World, partitions: i32, size: usize) -> u64 {
    let held = (0..300).map(|nth| {
        world.ask(0, produce("a", nth % partitions, -1, batch(size)));
        tail_bytes(world)
    });
    held.max().expect("some")
}

#[test]
fn tails_are_written_behind_at_half_of_their_memory_unless_they_are_small() {
    let most = most_held(&mut with_little_memory(4), 4, 7_000);
    assert!(
        (TAIL_BYTES / 2 - 8_000..TAIL_BYTES / 2).contains(&most),
        "{most}"
    );
    assert!(most_held(&mut with_little_memory(300), 300, 600) > 300 * 600);
}

#[test]
fn a_limit_on_all_tails_has_small_ones_written_behind_and_makes_producers_wait() {
    const LIMIT: u64 = 60_000;
    let mut world = with_little_memory(300);
    world.shards[0].fit_to_memory(4 * LIMIT);
    let most = most_held(&mut world, 300, 600);
    assert!((LIMIT / 4..LIMIT).contains(&most), "{most}");

    world.stall_writes("topics/");
    let waiting = (0..300).find_map(|nth| {
        let call = world.queue(0, produce("a", nth, -1, batch(600)), 100);
        world.run();
        world.take_response(call).is_none().then_some(call)
    });
    let held = tail_bytes(&world);
    assert!((LIMIT..LIMIT + 2_000).contains(&held), "{held}");
    world.resume_disk();
    assert!(world.take_response(waiting.expect("one")).is_some());
}

#[test]
fn large_requests_wait_for_a_slow_write_behind_before_small_ones_do() {
    let mut world = with_little_memory(2);
    world.stall_writes("topics/");
    let waiting =
        [(0, 70_000, TAIL_BYTES), (1, 7_000, 2 * TAIL_BYTES)].map(|(conn, size, bound)| {
            loop {
                let is_over = tail_bytes(&world) >= bound;
                let call = world.queue(conn, produce("a", conn as i32, -1, batch(size)), 100);
                world.run();
                assert_eq!(world.take_response(call).is_none(), is_over, "{size}");
                if is_over {
                    break call;
                }
            }
        });
    world.resume_disk();
    for call in waiting {
        let Some(Response::Produce(told)) = world.take_response(call) else {
            panic!("{call:?} still waits");
        };
        assert_eq!(told.topics[0].partitions[0].error, ErrorCode::None);
    }
}

#[test]
fn a_tail_that_cannot_be_written_leaves_the_others_their_memory_and_no_more() {
    let mut world = with_little_memory(4);
    world.topic("dead", 1);
    world.disk.broken = Some("topics/dead".into());
    world.ask(0, produce("dead", 0, -1, batch(120_000)));
    let dead = tail_bytes(&world);
    let held = (0..200).map(|nth| {
        world.ask(0, produce("a", nth % 4, -1, batch(7_000)));
        world.pass(100);
        tail_bytes(&world) - dead
    });
    let most = held.max().expect("some");
    assert!(
        dead > 120_000 && (TAIL_BYTES / 4..TAIL_BYTES).contains(&most),
        "{most}"
    );
}

#[test]
fn small_batches_pass_a_large_one_only_until_they_have_had_their_share() {
    let mut world = World::within(
        1,
        Limits {
            tail_bytes: 256 << 10,
            ..LIMITS
        },
    );
    world.topic("a", 1);
    // Write-behind does not keep up, so that only small requests may add to the tails.
    world.stall_writes("topics/");
    let large = (0..100).find_map(|_| {
        let id = world.queue(0, produce("a", 0, -1, batch(70_000)), 100);
        world.run();
        world.take_response(id).is_none().then_some(id)
    });
    let passed = (1..=20).find(|_| {
        assert_eq!(
            produced(world.ask(1, produce("a", 0, -1, batch(10_000)))).0,
            ErrorCode::None
        );
        world.take_response(large.expect("one waits")).is_some()
    });
    assert_eq!(passed, Some(13));
}
