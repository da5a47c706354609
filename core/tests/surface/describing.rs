//! Tests the pagination of DescribeTopicPartitions.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use super::broker::{Broker, ask};

fn request(names: &[&str], limit: i32, cursor: Option<Cursor>) -> DescribeTopicPartitionsRequest {
    let topics = names.iter().map(|it| Named {
        name: it.to_string(),
    });
    DescribeTopicPartitionsRequest {
        topics: topics.collect(),
        limit,
        cursor,
    }
}

fn three_topics() -> Broker {
    let mut broker = Broker::start();
    for (name, partitions) in [("c", 1), ("a", 3), ("b", 2)] {
        broker.create(name, partitions, &[]);
    }
    broker
}

#[test]
fn pages_of_any_size_tell_each_partition_once_in_the_order_of_names() {
    let mut broker = three_topics();
    for (names, all) in [(&[][..], "a0a1a2b0b1c0"), (&["c", "a", "c"], "a0a1a2c0")] {
        for limit in 1..8 {
            let mut cursor = None;
            let mut pages = Vec::new();
            while pages.is_empty() || cursor.is_some() {
                let told = ask!(
                    broker,
                    DescribeTopicPartitions,
                    request(names, limit, cursor)
                );
                let mut page = String::new();
                for topic in told.topics {
                    let name = topic.name.expect("a name");
                    assert!(!topic.partitions.is_empty(), "{name}");
                    page.extend(
                        topic
                            .partitions
                            .iter()
                            .map(|it| format!("{name}{}", it.index)),
                    );
                }
                pages.push(page);
                cursor = told.next_cursor;
            }
            let wanted = all.as_bytes().chunks(2 * limit as usize);
            assert!(
                pages.iter().map(String::as_bytes).eq(wanted),
                "{limit}: {pages:?}"
            );
        }
    }
}

#[test]
fn unknown_topics_and_cursors_that_lead_nowhere_are_told_so() {
    let mut broker = three_topics();
    let mut errors = |names, cursor: Option<(&str, i32)>| {
        let cursor = cursor.map(|(name, partition_index)| Cursor {
            topic_name: name.into(),
            partition_index,
        });
        let told = ask!(broker, DescribeTopicPartitions, request(names, 10, cursor));
        Vec::from_iter(told.topics.iter().map(|it| it.error))
    };
    assert_eq!(
        errors(&["a", "nowhere", "or here"], None),
        [
            ErrorCode::None,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::InvalidTopic
        ]
    );
    for cursor in [("b", 0), ("a", -1)] {
        assert_eq!(errors(&["a"], Some(cursor)), [ErrorCode::InvalidRequest]);
    }
}
