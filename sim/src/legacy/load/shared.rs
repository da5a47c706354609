//! A topic that the admin client makes and removes while others write to it and read it: what they are answered
//! must fit what it may be at some time of their request.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_net::records;

use super::moment::Moment;
use super::ops::{SHARED_FROM, fetch_request, topic_name};
use super::records::{read_batches, record};
use crate::choices::Choices;
use crate::legacy::check::answers::{Api, Why};
use crate::legacy::check::history::History;
use crate::legacy::check::shared::{PARTITIONS, Shared};

/// Who reads it waits so long for records: meanwhile it may be removed.
const WAIT_MS: i32 = 400;

fn topic(name: usize) -> TopicRef {
    TopicRef {
        name: topic_name(SHARED_FROM + name),
        id: Uuid::ZERO,
    }
}

/// Make it, or remove it.
pub fn change(name: usize, creates: bool) -> Request {
    let topic = topic(name);
    match creates {
        true => Request::CreateTopics(CreateTopicsRequest {
            topics: vec![NewTopic {
                name: topic.name,
                partitions: PARTITIONS,
                replication_factor: 1,
                assignments: Vec::new(),
                configs: Vec::new(),
            }],
            timeout_ms: 1_000,
            validate_only: false,
        }),
        false => Request::DeleteTopics(DeleteTopicsRequest {
            topics: vec![topic.into()],
            topic_names: Vec::new(),
            timeout_ms: 30_000,
        }),
    }
}

/// What is done with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// A record is written to it.
    Write,
    /// It is read from where it was said to start.
    Read,
    /// Its first record of a time is looked for.
    LookUp,
    /// All that is there is deleted.
    Trim,
}

impl Use {
    /// One of them; most write.
    pub fn some(choice: &mut Choices) -> Use {
        match choice.below(24) {
            0..=14 => Use::Write,
            15..=19 => Use::Read,
            20..=22 => Use::LookUp,
            _ => Use::Trim,
        }
    }
}

/// Use one of its partitions, with this value if a record is written.
pub fn used(shared: &mut Shared, value: u64, how: Use) -> Request {
    let index = (value % PARTITIONS as u64) as i32;
    let topic = topic(shared.name);
    shared.trimmed |= how == Use::Trim;
    if how != Use::Write {
        return asked(topic, index, (how, shared.starts[index as usize]));
    }
    let batch = records::build(&[record(value, 1, 200)], None);
    Request::Produce(ProduceRequest {
        transactional_id: None,
        acks: 1,
        timeout_ms: 1_000,
        zstd_allowed: true,
        by_id: false,
        topics: vec![TopicProduce {
            topic,
            partitions: vec![PartitionProduce {
                index,
                records: Some(batch),
            }],
        }],
        ..Default::default()
    })
}

fn asked(topic: TopicRef, index: i32, (how, start): (Use, i64)) -> Request {
    match how {
        Use::LookUp => Request::ListOffsets(ListOffsetsRequest {
            topics: vec![TopicOffsetQuery::new(
                topic,
                vec![PartitionOffsetQuery {
                    index,
                    current_leader_epoch: -1,
                    timestamp: 0,
                }],
            )],
            timeout_ms: 30_000,
            isolation: 0,
        }),
        Use::Trim => Request::DeleteRecords(DeleteRecordsRequest {
            topics: vec![TopicLogStarts::new(
                topic,
                vec![NewLogStart { index, offset: -1 }],
            )],
            timeout_ms: 30_000,
        }),
        _ => {
            let mut request = fetch_request((0, index), start, WAIT_MS);
            request.topics[0].topic = topic;
            Request::Fetch(request)
        }
    }
}

/// Judge what somebody who used it was answered.
pub fn judge(name: usize, response: &Response, at: Moment, history: &mut History) {
    let shared = history.shared;
    let moved = [Why::Sound, Why::Unknown].to_vec();
    let why = match name == shared.name {
        true => shared.whys(at.sent_us),
        false => moved,
    };
    let text = || format!("shared topic {name}, {shared:?}");
    // It was asked for when the topic that is there now was there.
    let is_this = name == shared.name && shared.since_us < at.sent_us;
    let (api, index, code) = match response {
        Response::Produce(response) => {
            let told = &response.topics[0].partitions[0];
            if is_this && told.error == ErrorCode::None {
                let end = told.base_offset + 1;
                history.shared.ends_at(told.index as usize, end, at.now_us);
            }
            (Api::Produce, told.index, told.error)
        }
        Response::Fetch(response) => {
            let told = &response.topics[0].partitions[0];
            (Api::Fetch, told.index, told.error)
        }
        Response::ListOffsets(response) => {
            let told = &response.topics[0].partitions[0];
            (Api::OffsetForTime, told.index, told.error)
        }
        Response::DeleteRecords(response) => {
            let RecordsDeleted {
                index,
                low_watermark: low,
                error,
            } = response.topics[0].partitions[0];
            if is_this {
                let start = &mut history.shared.starts[index as usize];
                *start = low.max(*start);
            }
            let least = shared.trimmed_to(index as usize, at.sent_us);
            if is_this && error == ErrorCode::None && low < least {
                let text = format!("shared topic {name}: {least} was the end, {low} is told");
                history.violate("low-watermark", text);
            }
            (Api::DeleteRecords, index, error)
        }
        _ => return history.violate("answer-shape", format!("{response:?}")),
    };
    let mut all = at.whys(why[0], api, (SHARED_FROM + name, index));
    all.extend(&why);
    if api == Api::Fetch && (shared.trimmed || name != shared.name) {
        all.extend([Why::BelowStart, Why::BeyondEnd]);
    }
    history.judge(api, code, &all, text);
    history.mark(match code {
        ErrorCode::None if api == Api::OffsetForTime => "shared-looked-up",
        ErrorCode::None if api == Api::DeleteRecords => "shared-trimmed",
        ErrorCode::None => "shared-used",
        _ => "shared-refused",
    });
    if let Response::Fetch(response) = response {
        let told = &response.topics[0].partitions[0];
        if let Err(reason) = read_batches(&told.records, 0, &mut |_| {}) {
            history.violate("H2", format!("shared topic {name}: {reason}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::legacy::check::troubles::Troubles;

    fn told(shared: Shared, sent_us: u64, error: ErrorCode) -> usize {
        let told = PartitionFetched {
            error,
            ..PartitionFetched::default()
        };
        let response = Response::Fetch(FetchResponse {
            topics: vec![TopicFetched::new(TopicRef::default(), vec![told])],
            ..FetchResponse::default()
        });
        let mut history = History::default();
        history.shared = shared;
        let at = Moment {
            sent_us,
            now_us: 900,
            troubles: &Troubles::default(),
        };
        judge(shared.name, &response, at, &mut history);
        history.violations.len()
    }

    #[test]
    fn an_answer_fits_what_the_topic_may_be() {
        let (none, unknown) = (ErrorCode::None, ErrorCode::UnknownTopicOrPartition);
        let mut shared = Shared::default();
        assert_eq!((told(shared, 50, none), told(shared, 50, unknown)), (1, 0));
        assert!(shared.begin(100));
        assert_eq!(
            (told(shared, 150, none), told(shared, 150, unknown)),
            (0, 0)
        );
        shared.done(true, 200);
        assert_eq!(
            (told(shared, 250, none), told(shared, 250, unknown)),
            (0, 1)
        );
        assert_eq!(
            (told(shared, 150, none), told(shared, 150, unknown)),
            (0, 0)
        );
        assert!(!shared.begin(300));
        // Its outcome is never known: the next is made under another name.
        assert!(shared.begin(400));
        assert_eq!(shared.name, 1);
    }
}
