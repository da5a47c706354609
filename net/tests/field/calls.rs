//! Builds the requests of these tests, and parses their responses to the last byte.

use super::broker::Broker;
use super::frames::{In, Out};

/// One partition's outcome of a Produce.
#[derive(Clone, Debug, PartialEq)]
pub struct Produced {
    pub error: i16,
    pub base: i64,
    pub time: i64,
    pub log_start: i64,
    /// The indexes of the records in `record_errors`. Each must have a message.
    pub named: Vec<i32>,
    pub message: bool,
}

/// Builds a Produce for one partition, at a version from 3 to 8.
pub fn produce(version: i16, acks: i16, (topic, index): (&str, i32), records: &[u8]) -> Out {
    let out = Out::request(0, version).str(None).i16(acks).i32(5_000);
    out.list(&[topic], |out, topic| {
        out.str(Some(topic)).list(&[index], |out, index| {
            out.i32(*index).i32(records.len() as i32).raw(records)
        })
    })
}

/// Parses the response to [`produce`].
pub fn produced(version: i16, (topic, index): (&str, i32), mut answer: In) -> Produced {
    assert_eq!((answer.i32(), answer.str()), (1, Some(topic.to_string())));
    assert_eq!((answer.i32(), answer.i32()), (1, index));
    let error = answer.i16();
    let base = answer.i64();
    let time = answer.i64();
    let log_start = if version >= 5 { answer.i64() } else { -1 };
    let mut named = Vec::new();
    let mut message = false;
    if version >= 8 {
        named = answer.list(false, |answer| {
            let index = answer.i32();
            assert!(answer.str().is_some(), "why");
            index
        });
        message = answer.str().is_some();
    }
    assert_eq!(answer.i32(), 0, "no throttling");
    answer.end();
    Produced {
        error,
        base,
        time,
        log_start,
        named,
        message,
    }
}

/// Produces to partition 0 of the topic with this id, at version 13. Returns the error code.
pub fn produce_by_id(broker: &mut Broker, conn: u64, id: [u8; 16], records: &[u8]) -> i16 {
    let out = Out::flexible(0, 13).compact(None).i16(-1).i32(5_000);
    let out = out.compact_list(&[id], |out, id| {
        out.raw(id).compact_list(&[0], |out, index| {
            let out = out.i32(*index).varint(records.len() as u64 + 1);
            out.raw(records)
        })
    });
    let mut answer = broker.ask(conn, &out.u8(0));
    answer.tags(true);
    assert_eq!((answer.count(true), answer.uuid()), (1, id));
    assert_eq!((answer.count(true), answer.i32()), (1, 0));
    answer.i16()
}

/// One partition of a Fetch request.
#[derive(Clone, Copy, Debug)]
pub struct Wanted {
    pub index: i32,
    pub epoch: i32,
    pub offset: i64,
    /// The epoch of the last record that the client has fetched.
    pub last_epoch: i32,
    pub max_bytes: i32,
}

impl Wanted {
    pub fn from(index: i32, offset: i64) -> Wanted {
        Wanted {
            index,
            epoch: -1,
            offset,
            last_epoch: -1,
            max_bytes: 1 << 20,
        }
    }
}

/// A topic of a Fetch request, which uses the id from version 13 on.
#[derive(Clone, Copy, Debug)]
pub struct Topic<'a> {
    pub name: &'a str,
    pub id: [u8; 16],
}

pub fn named(name: &str) -> Topic<'_> {
    Topic { name, id: [0; 16] }
}

/// The `max_wait_ms`, `min_bytes` and `max_bytes` of a Fetch.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    pub wait_ms: i32,
    pub min_bytes: i32,
    pub max_bytes: i32,
}

/// Waits up to three seconds for one byte.
pub const PATIENT: Patience = Patience {
    wait_ms: 3_000,
    min_bytes: 1,
    max_bytes: 50 << 20,
};

/// Builds a Fetch without a session, at any version from 4 on.
pub fn fetch(version: i16, patience: Patience, topics: &[(Topic, &[Wanted])]) -> Out {
    let flexible = version >= 12;
    let list_len = |out: Out, len: usize| {
        if flexible {
            out.varint(len as u64 + 1)
        } else {
            out.i32(len as i32)
        }
    };
    let tags = |out: Out| if flexible { out.u8(0) } else { out };
    let mut out = tags(Out::request(1, version));
    if version <= 14 {
        out = out.i32(-1);
    }
    out = out.i32(patience.wait_ms).i32(patience.min_bytes);
    out = out.i32(patience.max_bytes).u8(0);
    if version >= 7 {
        out = out.i32(0).i32(-1);
    }
    out = list_len(out, topics.len());
    for (topic, wanted) in topics {
        out = match version {
            13.. => out.raw(&topic.id),
            12 => out.compact(Some(topic.name)),
            _ => out.str(Some(topic.name)),
        };
        out = list_len(out, wanted.len());
        for part in *wanted {
            out = out.i32(part.index);
            if version >= 9 {
                out = out.i32(part.epoch);
            }
            out = out.i64(part.offset);
            if version >= 12 {
                out = out.i32(part.last_epoch);
            }
            if version >= 5 {
                out = out.i64(-1);
            }
            out = tags(out.i32(part.max_bytes));
        }
        out = tags(out);
    }
    if version >= 7 {
        out = list_len(out, 0);
    }
    if version >= 11 {
        out = if flexible {
            out.compact(Some(""))
        } else {
            out.str(Some(""))
        };
    }
    tags(out)
}

/// One partition's outcome of a Fetch.
#[derive(Clone, Debug, PartialEq)]
pub struct Fetched {
    pub index: i32,
    pub error: i16,
    pub high_watermark: i64,
    pub last_stable: i64,
    /// The log start offset, or -1 if the version lacks the field.
    pub log_start: i64,
    /// Whether the list of aborted transactions is empty rather than null.
    pub lists_aborted: bool,
    pub records: Vec<u8>,
    /// The epoch and end offset at which the client's log diverges from the leader's.
    pub diverging: Option<(i32, i64)>,
    /// The current leader's id and epoch.
    pub leader: Option<(i32, i32)>,
}

/// Parses the response to [`fetch`]. Returns each topic's name or id, with its partitions.
pub fn fetched_topics(version: i16, mut answer: In) -> Vec<(Vec<u8>, Vec<Fetched>)> {
    let flexible = version >= 12;
    answer.tags(flexible);
    assert_eq!(answer.i32(), 0, "no throttling");
    if version >= 7 {
        assert_eq!((answer.i16(), answer.i32()), (0, 0), "no session");
    }
    let mut led = false;
    let topics = answer.list(flexible, |answer| {
        let name = match version {
            13.. => answer.uuid().to_vec(),
            _ => answer.string(flexible).expect("a name").into_bytes(),
        };
        let parts = answer.list(flexible, |answer| {
            let index = answer.i32();
            let error = answer.i16();
            let high_watermark = answer.i64();
            let last_stable = answer.i64();
            let log_start = if version >= 5 { answer.i64() } else { -1 };
            let aborted = if flexible {
                answer.varint() as i32 - 1
            } else {
                answer.i32()
            };
            assert!(aborted <= 0, "no aborted transactions");
            if version >= 11 {
                assert_eq!(answer.i32(), -1, "no other replica to read from");
            }
            // The records are never null, because librdkafka would refuse the whole response.
            let len = answer.count(flexible);
            let records = answer.take(len);
            let tags = if flexible {
                answer.tagged()
            } else {
                Vec::new()
            };
            let mut diverging = None;
            let mut leader = None;
            for (tag, bytes) in tags {
                let mut field = In::new(bytes);
                match tag {
                    0 => diverging = Some((field.i32(), field.i64())),
                    1 if version >= 16 => leader = Some((field.i32(), field.i32())),
                    _ => panic!("tag {tag}"),
                }
                field.tags(true);
                field.end();
            }
            led |= leader.is_some();
            Fetched {
                index,
                error,
                high_watermark,
                last_stable,
                log_start,
                lists_aborted: aborted == 0,
                records,
                diverging,
                leader,
            }
        });
        answer.tags(flexible);
        (name, parts)
    });
    // A response that names a leader also has its endpoint.
    let tags = flexible.then(|| answer.tagged()).into_iter().flatten();
    assert!(tags.map(|(tag, _)| tag).eq(led.then_some(0)));
    answer.end();
    topics
}

/// Returns the partitions of the response to a [`fetch`] of one topic.
pub fn fetched(version: i16, answer: In) -> Vec<Fetched> {
    let topics = fetched_topics(version, answer);
    topics.into_iter().flat_map(|(_, parts)| parts).collect()
}

/// Builds a ListOffsets for one topic, from pairs of partition and timestamp.
pub fn list_offsets(version: i16, topic: &str, asked: &[(i32, i64)]) -> Out {
    let flexible = version >= 6;
    let tags = |out: Out| if flexible { out.u8(0) } else { out };
    let mut out = tags(Out::request(2, version)).i32(-1);
    if version >= 2 {
        out = out.u8(0);
    }
    out = if flexible {
        out.varint(2).compact(Some(topic))
    } else {
        out.i32(1).str(Some(topic))
    };
    let part = |out: Out, (index, time): &(i32, i64)| {
        let out = out.i32(*index);
        let out = if version >= 4 { out.i32(-1) } else { out };
        out.i64(*time)
    };
    out = if flexible {
        out.compact_list(asked, part)
    } else {
        out.list(asked, part)
    };
    out = tags(out);
    if version >= 10 {
        out = out.i32(5_000);
    }
    tags(out)
}

/// The partition, error, timestamp, offset and leader epoch. The epoch is -1 if the version lacks it.
pub type Listed = (i32, i16, i64, i64, i32);

/// Parses the response to [`list_offsets`].
pub fn listed(version: i16, topic: &str, mut answer: In) -> Vec<Listed> {
    let flexible = version >= 6;
    answer.tags(flexible);
    if version >= 2 {
        assert_eq!(answer.i32(), 0, "no throttling");
    }
    assert_eq!(answer.count(flexible), 1);
    assert_eq!(answer.string(flexible).as_deref(), Some(topic));
    let parts = answer.list(flexible, |answer| {
        let index = answer.i32();
        let error = answer.i16();
        let time = answer.i64();
        let offset = answer.i64();
        let epoch = if version >= 4 { answer.i32() } else { -1 };
        answer.tags(flexible);
        (index, error, time, offset, epoch)
    });
    answer.tags(flexible);
    answer.tags(flexible);
    answer.end();
    parts
}

impl Broker {
    /// Produces to the partition at version 8, with acks -1.
    pub fn produce(&mut self, conn: u64, at: (&str, i32), records: &[u8]) -> Produced {
        let answer = self.ask(conn, &produce(8, -1, at, records));
        produced(8, at, answer)
    }

    /// Produces as `produce` does, and returns the error and the base offset.
    pub fn append(&mut self, conn: u64, at: (&str, i32), records: &[u8]) -> (i16, i64) {
        let told = self.produce(conn, at, records);
        (told.error, told.base)
    }

    /// Fetches the partition from an offset, without waiting.
    pub fn fetch(&mut self, conn: u64, (topic, index): (&str, i32), offset: i64) -> Fetched {
        let patience = Patience {
            wait_ms: 0,
            ..PATIENT
        };
        let wanted = [Wanted::from(index, offset)];
        let answer = self.ask(conn, &fetch(11, patience, &[(named(topic), &wanted)]));
        fetched(11, answer).remove(0)
    }

    /// Returns the timestamp and the offset that ListOffsets v7 finds in partition 0.
    pub fn found(&mut self, conn: u64, topic: &str, time: i64) -> (i64, i64) {
        let answer = self.ask(conn, &list_offsets(7, topic, &[(0, time)]));
        let (_, error, time, offset, _) = listed(7, topic, answer)[0];
        assert_eq!(error, 0);
        (time, offset)
    }

    /// Sends DeleteRecords v1. Returns the error and the low watermark.
    pub fn trim(&mut self, conn: u64, (topic, index): (&str, i32), offset: i64) -> (i16, i64) {
        let out = Out::request(21, 1).list(&[topic], |out, topic| {
            let out = out.str(Some(topic));
            out.list(&[index], |out, index| out.i32(*index).i64(offset))
        });
        let mut answer = self.ask(conn, &out.i32(5_000));
        assert_eq!((answer.i32(), answer.i32()), (0, 1));
        assert_eq!(answer.str().as_deref(), Some(topic));
        assert_eq!((answer.i32(), answer.i32()), (1, index));
        let low = answer.i64();
        let error = answer.i16();
        answer.end();
        (error, low)
    }
}
