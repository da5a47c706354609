//! Metadata records and their bytes: a kind, a version, and the fields of that version.
//!
//! To add a field, raise the record's version in the table below and state the field `since` that version, with the
//! default that older records shall have. They stay readable.

use bytes::Bytes;

use crate::codec::{Form, Malformed, Reader, Wire, Writer};
use crate::ids::Uuid;
use crate::schema;

schema! {
    /// The broker started once more.
    pub struct IncarnationRecord {
        /// Its number, from 1.
        number: i32;
    }

    /// Where partitions are.
    pub struct ShardsRecord {
        /// Journals that may hold something.
        journals: u16;
        /// For so many shards every partition is in its home's journal; 0 while some move.
        home: u16;
    }

    /// Producer ids were given out.
    pub struct ProducerIdsRecord {
        /// First id not given out.
        next: i64;
    }

    /// A topic was created.
    pub struct TopicRecord {
        /// Id.
        id: Uuid;
        /// Name.
        name: String;
        /// Partitions.
        partitions: u32;
        /// Configs set.
        configs: Vec<ConfigEntry>;
    }

    /// A config that was set on a topic.
    pub struct ConfigEntry {
        /// Name.
        key: String;
        /// Value.
        value: String;
    }

    /// A topic has more partitions.
    pub struct PartitionsRecord {
        /// Topic.
        id: Uuid;
        /// New number.
        total: u32;
    }

    /// A topic was deleted.
    pub struct RemoveTopicRecord {
        /// Topic.
        id: Uuid;
    }
}

macro_rules! records {
    ($($name:ident($record:ident) = $kind:literal, version($version:literal);)*) => {
        /// One change of the metadata.
        #[derive(Clone, Debug, PartialEq, Hash)]
        pub enum Record {
            $(#[doc = concat!("Kind ", $kind, ", written at version ", $version, ".")] $name($record),)*
        }

        impl Record {
            fn write(&self, writer: &mut Writer) {
                match self {$(
                    Record::$name(record) => {
                        writer.raw(&[$kind, $version]);
                        writer.switch($version, Form::Stored);
                        record.write(writer);
                    }
                )*}
            }

            fn read(reader: &mut Reader) -> Result<Record, Malformed> {
                let (kind, version) = (u8::read(reader)?, u8::read(reader)?);
                reader.switch(version.into(), Form::Stored);
                match (kind, version) {
                    $(($kind, 1..=$version) => Wire::read(reader).map(Record::$name),)*
                    _ => Err(Malformed("a record of an unknown kind or version")),
                }
            }
        }
    };
}

records! {
    Incarnation(IncarnationRecord) = 1, version(1);
    ProducerIds(ProducerIdsRecord) = 2, version(1);
    Topic(TopicRecord) = 3, version(1);
    Partitions(PartitionsRecord) = 4, version(1);
    RemoveTopic(RemoveTopicRecord) = 5, version(1);
    Shards(ShardsRecord) = 6, version(1);
}

/// The bytes of records that take effect together.
pub fn encode_records(records: &[Record]) -> Bytes {
    let mut writer = Writer::new(0, Form::Stored);
    records.iter().for_each(|record| record.write(&mut writer));
    writer.into_bytes()
}

/// Read records back; `None` for bytes that neither this build nor an older one wrote.
pub fn decode_records(bytes: Bytes) -> Option<Vec<Record>> {
    let mut reader = Reader::new(bytes, 0, Form::Stored);
    let mut records = Vec::new();
    while reader.remaining() > 0 {
        records.push(Record::read(&mut reader).ok()?);
    }
    Some(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Image;

    #[test]
    fn an_image_is_the_fold_of_its_records() {
        let id = Uuid([3; 16]);
        let configs = vec![ConfigEntry {
            key: "retention.ms".into(),
            value: "5".into(),
        }];
        let records = vec![
            Record::Incarnation(IncarnationRecord { number: 2 }),
            Record::Shards(ShardsRecord {
                journals: 3,
                home: 2,
            }),
            Record::ProducerIds(ProducerIdsRecord { next: 1000 }),
            Record::Topic(TopicRecord {
                id,
                name: "a".into(),
                partitions: 1,
                configs: configs.clone(),
            }),
            Record::Topic(TopicRecord {
                id: Uuid([4; 16]),
                name: "b".into(),
                partitions: 1,
                configs,
            }),
            Record::Partitions(PartitionsRecord { id, total: 3 }),
            Record::RemoveTopic(RemoveTopicRecord { id: Uuid([4; 16]) }),
        ];
        let bytes = encode_records(&records);
        assert_eq!(decode_records(bytes.clone()).as_ref(), Some(&records));
        assert_eq!(decode_records(bytes.slice(..bytes.len() - 1)), None);
        let mut image = Image::default();
        records.iter().for_each(|record| image.apply(record));
        let mut again = Image::default();
        image
            .records()
            .iter()
            .for_each(|record| again.apply(record));
        assert_eq!(image, again);
        assert_eq!(image.topics[&id].effective.retention_ms, 5);
        assert_eq!((image.partitions, image.folded.len()), (3, 1));
    }

    /// A topic that was named again, and another of its new name: as many names as topics, and wrong.
    #[test]
    fn names_that_do_not_agree_with_topics_are_a_fault() {
        let topic = |id: u8, name: &str| {
            Record::Topic(TopicRecord {
                id: Uuid([id; 16]),
                name: name.into(),
                partitions: 1,
                configs: Vec::new(),
            })
        };
        let fold = |records: &[Record]| {
            let mut image = Image::default();
            records.iter().for_each(|record| image.apply(record));
            image.fault()
        };
        assert_eq!(fold(&[topic(1, "a"), topic(2, "b")]), None);
        for records in [
            &[topic(1, "a"), topic(2, "a")][..],
            &[topic(1, "a"), topic(1, "b"), topic(2, "b")],
        ] {
            assert!(fold(records).is_some_and(|fault| fault.contains("a name has two topics")));
        }
    }

    /// A round trip does not see what changes in both directions at once.
    #[test]
    fn records_that_are_on_disks_keep_their_meaning() {
        let id = Uuid(*b"0123456789abcdef");
        let (journals, home) = (3, 2);
        let topic = TopicRecord {
            id,
            name: "a".into(),
            partitions: 7,
            configs: vec![ConfigEntry {
                key: "k".into(),
                value: "v".into(),
            }],
        };
        let stored: [&[u8]; 6] = [
            b"\x01\x01\0\0\0\x02",
            b"\x02\x01\0\0\0\0\0\0\0\x09",
            b"\x03\x010123456789abcdef\0\0\0\x01a\0\0\0\x07\0\0\0\x01\0\0\0\x01k\0\0\0\x01v",
            b"\x04\x010123456789abcdef\0\0\0\x08",
            b"\x05\x010123456789abcdef",
            b"\x06\x01\0\x03\0\x02",
        ];
        let records = vec![
            Record::Incarnation(IncarnationRecord { number: 2 }),
            Record::ProducerIds(ProducerIdsRecord { next: 9 }),
            Record::Topic(topic),
            Record::Partitions(PartitionsRecord { id, total: 8 }),
            Record::RemoveTopic(RemoveTopicRecord { id }),
            Record::Shards(ShardsRecord { journals, home }),
        ];
        assert_eq!(decode_records(stored.concat().into()), Some(records));
    }
}
