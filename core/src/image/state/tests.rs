//! Tests of the cluster state.

use super::*;
use crate::image::RemoveTopicRecord;

fn topic(id: u8, name: &str) -> Record {
    let configs = vec![ConfigEntry {
        key: "retention.ms".into(),
        value: "5".into(),
    }];
    Record::Topic(TopicRecord {
        id: Uuid([id; 16]),
        name: name.into(),
        configs,
        ..TopicRecord::default()
    })
}

fn led(first: u32, count: u32, leader: i32) -> Record {
    Record::Partitions(PartitionsRecord {
        topic: Uuid([1; 16]),
        first,
        count,
        state: PartitionState::alone(NodeId(leader), 3),
    })
}

fn start(node: i32, incarnation: i32) -> Record {
    Record::RegisterBroker(RegisterBrokerRecord {
        node: NodeId(node),
        incarnation,
        ..Default::default()
    })
}

fn fold(records: &[Record]) -> Image {
    let mut image = Image::default();
    image.apply(records, 0);
    image
}

#[test]
fn a_snapshot_folds_to_its_image_and_no_part_of_it_changes_that() {
    let gone = Record::RemoveTopic(RemoveTopicRecord { id: Uuid([2; 16]) });
    let ids = Record::ProducerIds(ProducerIdsRecord { next: 9 });
    let image = fold(&[
        start(0, 1),
        ids,
        topic(1, "a"),
        topic(2, "b"),
        led(0, 2, 0),
        led(2, 1, 1),
        gone,
        start(0, 2),
    ]);
    assert_eq!((image.partitions, image.folded.len()), (3, 1));
    assert_eq!(image.topics[&Uuid([1; 16])].effective.retention_ms, 5);
    let records = image.records();
    for cut in 0..=records.len() {
        assert_eq!(fold(&[&records, &records[..cut]].concat()), image);
    }
}

#[test]
fn a_start_raises_the_epochs_of_what_that_broker_leads() {
    for (incarnation, epoch) in [(2, 4), (9, 9)] {
        let image = fold(&[
            topic(1, "a"),
            led(0, 1, 0),
            led(1, 1, 1),
            start(1, incarnation),
        ]);
        let epochs = image.topics[&Uuid([1; 16])]
            .states()
            .map(|(_, it)| (it.leader_epoch, it.partition_epoch));
        assert_eq!(Vec::from_iter(epochs), [(3, 0), (epoch, 1)]);
    }
}

proptest::proptest! {
    #[test]
    fn ranges_say_what_a_list_would(changes in proptest::collection::vec((0..9u32, 0..5u32, 0..2), 0..20)) {
        let mut image = fold(&[topic(1, "a")]);
        let mut list = Vec::new();
        for (first, count, leader) in changes {
            image.apply(&[led(first, count, leader)], 0);
            let (first, end) = (first as usize, (first + count) as usize);
            if first <= list.len() {
                list.splice(first..end.min(list.len()), vec![NodeId(leader); end - first]);
            }
        }
        let topic = Uuid([1; 16]);
        let found = (0..).map_while(|index| Some(image.partition(PartitionId { topic, index })?.leader));
        assert_eq!((&Vec::from_iter(found), image.partitions), (&list, list.len() as u64));
        list.dedup();
        assert_eq!(image.topics[&topic].ranges.len(), list.len());
    }
}

#[test]
fn names_that_do_not_agree_with_topics_are_a_fault() {
    assert_eq!(fold(&[topic(1, "a"), topic(2, "b")]).fault(), None);
    for records in [
        &[topic(1, "a"), topic(2, "a")][..],
        &[topic(1, "a"), topic(1, "b"), topic(2, "b")],
    ] {
        assert!(
            fold(records)
                .fault()
                .is_some_and(|fault| fault.contains("a name has two topics"))
        );
    }
}
