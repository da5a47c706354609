//! The controller as a ledger. Its hard state is the [`Image`].

use bytes::Bytes;

use super::Space;
use super::decide::decide_with_store;
use crate::api::{AclPermission, Request, Response};
use crate::ids::{PartitionId, Uuid};
use crate::image::{Image, Record, decode_records, encode_records};
use crate::ledger::{Context, Decision, Ledger, Reads};
use crate::seed::Stream;
use crate::turn::Turn;

/// The partition of the metadata log: Kafka's `Uuid.METADATA_TOPIC_ID`.
pub const METADATA: PartitionId = PartitionId {
    topic: Uuid(1u128.to_be_bytes()),
    index: 0,
};

/// A request to the controller's ledger.
#[derive(Clone, Debug)]
pub(crate) enum Command {
    /// Appends the records that a start, or the quorum, has decided about brokers.
    Append(Vec<Record>),
    /// Appends the records that the quorum has decided for a client's request, and sends this response.
    Answer(Vec<Record>, Box<Response>),
    /// Decides a client's request, within the available space.
    Admin {
        request: Box<Request>,
        space: Space,
        /// Whether this node has a remote store.
        has_store: bool,
    },
}

/// The rules of the metadata ledger.
#[derive(Clone, Debug)]
pub(crate) struct Controller;

impl Ledger for Controller {
    type Hard = Image;
    /// The random stream for topic ids.
    type Soft = Stream;
    type Record = Record;
    /// There is one key: every decision reads the whole image, because some limits span all topics.
    type Key = ();
    type Request = Command;
    type Reply = Response;

    fn encode(record: &Record) -> (Option<Bytes>, Option<Bytes>) {
        (None, Some(encode_records(std::slice::from_ref(record))))
    }

    fn decode(_key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Record> {
        let records = decode_records(Bytes::copy_from_slice(value?))?;
        let [record] = records.try_into().ok()?;
        Some(record)
    }

    fn key(_record: &Record) {}

    fn apply(image: &mut Image, offset: i64, record: &Record) {
        image.apply(std::slice::from_ref(record), offset + 1);
    }

    fn lead(_image: &Image, _turn: &Turn, draws: Stream) -> Stream {
        draws
    }

    fn decide(
        image: &Image,
        draws: &mut Stream,
        context: &Context,
        command: Command,
    ) -> Decision<Self> {
        let turn = context.turn;
        let mut ids = draws.split();
        let (records, reply) = match command {
            Command::Append(records) => (records, Response::Nothing),
            Command::Answer(records, response) => (records, *response),
            Command::Admin {
                request,
                space,
                has_store,
            } => {
                let decision = decide_with_store(
                    image,
                    space,
                    turn.config,
                    &request,
                    &mut || ids.uuid(),
                    has_store,
                );
                decision.map_or((Vec::new(), Response::Nothing), |it| {
                    (it.records, it.response)
                })
            }
        };
        let reads = planted!(turn, RefusalBeforeCommit => Reads::Keys(Vec::new()), else Reads::All);
        Decision {
            records,
            replies: vec![(context.ticket, reply)],
            reads,
        }
    }

    /// Requests a snapshot after a downgrade, so that the log can start after all records that an older build refuses.
    fn needs_snapshot(record: &Record) -> bool {
        matches!(record, Record::Level(it) if it.level < crate::image::LEVEL)
    }

    fn snapshot(image: &Image, turn: &Turn) -> Vec<Record> {
        let mut records = image.records();
        planted!(turn, SnapshotOmitsNextProducerId => records.retain(|it| !matches!(it, Record::ProducerIds(_))));
        let denies = |it: &Record| matches!(it, Record::Acl(it) if it.permission_type == AclPermission::Deny.code());
        planted!(turn, SnapshotOmitsDenials => records.retain(|it| !denies(it)));
        records
    }
}
