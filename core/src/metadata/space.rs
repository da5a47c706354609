//! The checks that every decision of the controller must pass: the bounds on topics, partitions and metadata bytes, and
//! the rules for topic names.

use std::collections::BTreeSet;

use crate::config::Config;
use crate::error_code::ErrorCode;
use crate::image::archives::POINTER_BYTES;
use crate::image::quote::Quote;
use crate::image::state::Image;

/// The most partitions of a broker. Each is a replica in memory, an entry of every checkpoint, and a directory. Kafka
/// has no limit, and advises some thousands per broker. Small journals lower the limit: the frames that create or drop
/// all partitions, of at most `FRAME_BYTES` each, must fit into an eighth of the journals.
pub(super) const MAX_PARTITIONS: u64 = 100_000;
const FRAME_BYTES: u64 = 256;

/// The bytes that a new topic adds to a batch for its partitions record and for the framing of its topic record.
pub(super) const PARTITIONS_BYTES: u64 = 80;

/// The most characters in a topic's name (`Topic.java`).
pub(crate) const NAME_MAX: usize = 249;

/// An error code and its message.
pub(super) type Refusal = (ErrorCode, String);

pub(super) fn invalid_request(why: impl Into<String>) -> Refusal {
    (ErrorCode::InvalidRequest, why.into())
}

pub(super) fn invalid_config(why: String) -> Refusal {
    (ErrorCode::InvalidConfig, why)
}

/// Splits an outcome into the error code and the error message of a response.
pub(super) fn split(outcome: Result<(), Refusal>) -> (ErrorCode, Option<String>) {
    let (error, why) = outcome.err().unzip();
    (error.unwrap_or_default(), why)
}

/// The state outside the metadata that limits what a request may add.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    /// The number of partitions of deleted topics whose directories are not removed yet.
    pub removing: u64,
    /// The bytes that the journal can take now.
    pub journal_bytes: u64,
}

/// Returns the most partitions that the journals of a broker with this config can hold.
pub(crate) fn journals_capacity(config: &Config) -> u64 {
    let journals = config.journal_max_bytes * u64::from(config.shards);
    MAX_PARTITIONS.min(journals / 8 / FRAME_BYTES)
}

/// Returns the most partitions of a cluster that has only the nodes of this config.
pub fn partitions_max(config: &Config) -> u64 {
    partitions_max_in(&Image::NONE, config)
}

fn partitions_max_in(image: &Image, config: &Config) -> u64 {
    let in_snapshot = config
        .topic_bytes_max()
        .checked_div(own_record_bytes(image, config));
    journals_capacity(config).min(in_snapshot.unwrap_or(u64::MAX))
}

/// Returns the bytes that each partition adds to the metadata. On a single node a topic's partitions share one record.
pub(super) fn own_record_bytes(image: &Image, config: &Config) -> u64 {
    if image.is_only_node(config) {
        0
    } else {
        partitions_bytes(config)
    }
}

/// Returns an upper bound of the bytes of a partition's record.
pub(super) fn partitions_bytes(config: &Config) -> u64 {
    PARTITIONS_BYTES + 8 * config.voters.len().max(3) as u64
}

/// Counts what one request adds over all its topics, and checks that against the limits.
pub(super) struct Budget<'a> {
    image: &'a Image,
    config: &'a Config,
    space: Space,
    partitions: u64,
    bytes: u64,
    topics: u64,
    /// The space that pointers have, or will have. It is reserved in advance, because no upload can be refused.
    pointer_bytes: u64,
    has_store: bool,
}

impl<'a> Budget<'a> {
    pub fn partitions(&self) -> u64 {
        self.partitions
    }

    pub fn new(image: &'a Image, space: Space, config: &'a Config) -> Budget<'a> {
        let tiered = image.tiered_topics();
        let pointers = tiered.map(|it| u64::from(it.partitions())).sum::<u64>();
        Budget {
            image,
            config,
            space,
            partitions: 0,
            bytes: 0,
            topics: 0,
            pointer_bytes: (pointers + image.archives().iter().count() as u64) * POINTER_BYTES,
            has_store: false,
        }
    }

    /// Allows new archives if the controller has a remote store.
    pub fn with_store(self, has_store: bool) -> Budget<'a> {
        Budget { has_store, ..self }
    }

    /// Reserves a new archive.
    pub fn take_archive(&mut self, partitions: u32) -> Result<(), Refusal> {
        if !self.has_store {
            let text = "the controller has no remote store: start every node with --remote-store";
            return Err(invalid_config(text.into()));
        }
        self.take_pointers(partitions.saturating_add(1))?;
        self.append(POINTER_BYTES)
    }

    /// Reserves the pointers of so many partitions.
    pub fn take_pointers(&mut self, partitions: u32) -> Result<(), Refusal> {
        let bytes = u64::from(partitions) * POINTER_BYTES;
        if self.stored() + bytes > self.config.topic_bytes_max() {
            let text = "the broker has no room for the metadata of more tiered partitions";
            return Err((ErrorCode::PolicyViolation, text.into()));
        }
        self.pointer_bytes += bytes;
        Ok(())
    }

    fn stored(&self) -> u64 {
        self.image.topic_bytes() + self.image.security().bytes() + self.pointer_bytes + self.bytes
    }

    /// Reserves partitions and bytes of metadata. All topics are written into the journal as one snapshot, so their
    /// names and configs may fill only a sixteenth of it.
    pub fn take(&mut self, partitions: u32, bytes: u64) -> Result<(), Refusal> {
        let all = self.image.partitions() + self.partitions + u64::from(partitions);
        let most = partitions_max_in(self.image, self.config);
        if all > most {
            let text = format!("the broker has room for {most} partitions in all");
            return Err((ErrorCode::PolicyViolation, text));
        }
        // Partitions that are being removed still take memory and journal space. Kafka returns the same error when its
        // controller's mutation quota is exceeded (KIP-599), and clients retry.
        let removing = self.space.removing;
        if all + removing > most {
            let text = format!("{removing} partitions of deleted topics are still being removed");
            return Err((ErrorCode::ThrottlingQuotaExceeded, text));
        }
        let records =
            (self.partitions + u64::from(partitions)) * own_record_bytes(self.image, self.config);
        if records > 0 && self.bytes + bytes + records > self.space.journal_bytes {
            let text = "the journal has no room for so many partitions now";
            return Err((ErrorCode::ThrottlingQuotaExceeded, text.to_string()));
        }
        self.change(0, bytes)?;
        self.partitions += u64::from(partitions);
        Ok(())
    }

    /// Reserves space for a record of `bytes` bytes that replaces one of `before` bytes.
    pub fn change(&mut self, before: u64, bytes: u64) -> Result<(), Refusal> {
        let all = self.stored() + bytes - before;
        if bytes > before && all > self.config.topic_bytes_max() {
            let text =
                "the broker has no room for the metadata of more topics, configs, users or ACLs";
            return Err((ErrorCode::PolicyViolation, text.to_string()));
        }
        self.append(bytes)
    }

    /// Reserves `bytes` in the journal for the request's records.
    pub fn append(&mut self, bytes: u64) -> Result<(), Refusal> {
        // The records of one request are one batch.
        let batch = self.bytes + bytes + self.topics * PARTITIONS_BYTES;
        if batch > self.space.journal_bytes {
            let text = "the journal has no room for so large a change now";
            return Err((ErrorCode::ThrottlingQuotaExceeded, text.to_string()));
        }
        self.bytes += bytes;
        self.topics += 1;
        Ok(())
    }
}

/// Returns the values that occur more than once.
pub(super) fn doubled<T: Ord>(values: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    let mut twice = BTreeSet::new();
    for value in values {
        if seen.contains(&value) {
            twice.insert(value);
        } else {
            seen.insert(value);
        }
    }
    twice
}

/// Validates a topic name by Kafka's rules (`Topic.java`).
pub fn check_name(name: &str) -> Result<(), String> {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if name.is_empty()
        || name == "."
        || name == ".."
        || name.len() > NAME_MAX
        || !name.chars().all(legal)
    {
        return Err(format!(
            "topic name '{}' is illegal: 1 to {NAME_MAX} ASCII letters, digits, '.', '_' or '-'",
            Quote(name)
        ));
    }
    Ok(())
}
