//! The local store: the state that a node must remember about itself, and that no other node can give it.
//!
//! One file holds two copies of a page each. They are overwritten in turn, so a crash spares one. Nothing relies on new
//! state before both copies have it, so damage to one loses nothing. If neither can be read the broker does not start,
//! because it might vote twice or resume an epoch.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::codec::{Form, Reader, Wire, Writer};
use crate::contract::peer::{Recovery, VoterSet};
use crate::contract::{DiskAction, HaltCause, LOCAL_STORE};
use crate::disk::{DiskDone, DiskError, DiskRequest, DiskResult};
use crate::format::ring::PAGE;
use crate::ids::{NodeId, OpId, OpOwner, Uuid};
use crate::schema;
use crate::turn::Turn;

const DRAFT: &str = "local-store.new";
const MAGIC: &[u8] = b"SEEDLOGL";
/// The version that this build writes. It reads all from 1 on.
const VERSION: u8 = 1;

schema! {
    /// The contents of the local store.
    pub struct NodeState {
        /// The number of starts of this broker.
        incarnation: i32;
        /// The number of shards whose journals may hold partitions.
        journals: u16;
        /// The shard count for which every partition is in the right journal, or 0 during resharding.
        home: u16;
        /// The last epoch of the metadata quorum in which this node has voted.
        vote_epoch: i32;
        /// The candidate of that vote.
        voted_for: NodeId = NodeId(-1);
        /// The checksum of [`crate::config::Config::voters`], or 0 in a standalone directory. Older builds left zeros
        /// from this field on.
        voters: u32;
        /// Whether this node's vote counts.
        is_voter: bool;
        /// The newest voter set that this node knows.
        voter_set: VoterSet;
        /// The metadata offset of this node's last known registration.
        registered_at: i64;
        /// See [`crate::contract::peer::Registration::restored_start`].
        restored_start: i32;
        /// The last recovery that this node is part of.
        recovery: Recovery;
    }

    /// One copy of the state. Its page has the magic number and the version before it, and a checksum at the end.
    pub(super) struct Stored {
        directory: Uuid;
        /// A counter that rises with every change.
        sequence: u64;
        state: NodeState;
    }
}

impl Stored {
    pub(super) fn encode(&self) -> Bytes {
        let fields = Writer::new(VERSION.into(), Form::Stored).apart(|writer| self.write(writer));
        let mut page = [MAGIC, &[VERSION], &fields].concat();
        page.resize(PAGE as usize - 4, 0);
        page.extend(crc32c::crc32c(&page).to_be_bytes());
        page.into()
    }

    /// Returns the newer of the intact copies, and its page number.
    pub(super) fn newest(
        pages: [Option<Bytes>; 2],
        directory: Uuid,
    ) -> Result<(Stored, u64), HaltCause> {
        let mut copies = Vec::new();
        for (bytes, page) in pages.iter().zip(0..) {
            if let Some(bytes) = bytes {
                copies.extend(Stored::decode(bytes, directory)?.map(|it| (it, page)));
            }
        }
        let newest = copies.into_iter().max_by_key(|(stored, _)| stored.sequence);
        newest.ok_or(HaltCause::LocalStoreDamaged)
    }

    /// Returns `None` for a damaged copy, and an error for an intact one that this broker must not use.
    fn decode(page: &Bytes, directory: Uuid) -> Result<Option<Stored>, HaltCause> {
        let (bytes, crc) = page.split_at_checked(PAGE as usize - 4).unwrap_or_default();
        if crc != crc32c::crc32c(bytes).to_be_bytes() || !bytes.starts_with(MAGIC) {
            return Ok(None);
        }
        let version = bytes[MAGIC.len()];
        let mut reader = Reader::new(page.slice(MAGIC.len() + 1..), version.into(), Form::Stored);
        match Stored::read(&mut reader).ok() {
            _ if !(1..=VERSION).contains(&version) => Err(HaltCause::LocalStoreVersion(version)),
            Some(stored) if stored.directory != directory => {
                Err(HaltCause::LocalStoreForeign(stored.directory))
            }
            stored => Ok(stored),
        }
    }
}

/// Builds, for migrations, the local store of a standalone directory with `starts` starts and `shards` journals.
pub fn standalone_local_store(node: NodeId, directory: Uuid, shards: u16, starts: i32) -> Bytes {
    let state = NodeState {
        incarnation: starts,
        journals: shards,
        home: shards,
        vote_epoch: starts,
        voted_for: node,
        ..NodeState::default()
    };
    let stored = Stored {
        directory,
        sequence: 0,
        state,
    };
    stored.encode().repeat(2).into()
}

/// The store, and the operations on its file.
#[derive(Clone, Debug, Default)]
pub struct LocalStore {
    /// The results of the reads of the two copies so far.
    reads: Vec<DiskResult>,
    /// The newer copy, and its page.
    newest: Option<(Stored, u64)>,
    /// The operations to submit, each after the one before it has completed.
    requests: VecDeque<DiskRequest>,
    running: Option<OpId>,
}

impl LocalStore {
    /// Reads the store. Each copy is read separately, because a bad sector fails a whole read. The file is then synced,
    /// because the last start may have crashed before its sync.
    pub fn open(&mut self, turn: &mut Turn) {
        let read = |page| DiskRequest::Read {
            file: LOCAL_STORE.into(),
            offset: page * PAGE,
            len: PAGE,
            past_cache: true,
        };
        self.requests = [0, 1].map(read).into();
        self.submit_next(turn);
    }

    fn submit_next(&mut self, turn: &mut Turn) {
        let next = self.requests.pop_front();
        self.running = next.map(|it| turn.disk_for(OpOwner::LocalStore, it));
    }

    /// The operation in flight. Without one, the state is durable.
    pub fn running(&self) -> Option<OpId> {
        self.running
    }

    /// The stored state, or `None` if the file does not exist.
    pub fn state(&self) -> Option<NodeState> {
        self.newest.as_ref().map(|(stored, _)| stored.state.clone())
    }

    /// Begins to store a new state.
    pub fn write(&mut self, turn: &mut Turn, state: NodeState) {
        let sequence = self
            .newest
            .as_ref()
            .map_or(0, |(stored, _)| stored.sequence + 1);
        let stored = Stored {
            directory: turn.config.directory_id,
            sequence,
            state,
        };
        let write = |file: &str, page: u64, copies| DiskRequest::Write {
            file: file.into(),
            offset: page * PAGE,
            pieces: vec![stored.encode(); copies],
            sync: file == DRAFT || !planted!(turn, LocalStoreNotSynced),
        };
        self.requests = match self.newest.replace((stored.clone(), 0)) {
            // The trusted copy is overwritten last, because the other one may be damaged.
            Some((_, page)) => [1 - page, page]
                .map(|page| write(LOCAL_STORE, page, 1))
                .into(),
            // The file is renamed only when it is complete, so a store is never half created.
            None => VecDeque::from([
                write(DRAFT, 0, 2),
                DiskRequest::Rename {
                    from: DRAFT.into(),
                    to: LOCAL_STORE.into(),
                },
                DiskRequest::SyncDir { dir: "".into() },
            ]),
        };
        if planted!(turn, LocalStoreSingleCopy) && sequence > 0 {
            self.requests.truncate(1);
        }
        self.submit_next(turn);
    }

    /// Handles the result of the operation in flight, and submits the next one.
    ///
    /// # Errors
    /// The cause if the broker must halt.
    pub fn done(&mut self, turn: &mut Turn, result: DiskResult) -> Result<(), HaltCause> {
        match self.reads.len() {
            0 => self.reads.push(result),
            1 => {
                self.reads.push(result);
                self.choose(turn)?;
            }
            _ => drop(result.map_err(|error| HaltCause::Disk {
                path: LOCAL_STORE.into(),
                action: DiskAction::WriteLocalStore,
                error,
            })?),
        }
        self.submit_next(turn);
        Ok(())
    }

    fn choose(&mut self, turn: &mut Turn) -> Result<(), HaltCause> {
        if self
            .reads
            .iter()
            .all(|read| *read == Err(DiskError::NotFound))
        {
            return Ok(());
        }
        let pages = [0, 1].map(|page| match &self.reads[page] {
            Ok(DiskDone::Data(bytes)) => Some(bytes.clone()),
            _ => None,
        });
        self.newest = Some(Stored::newest(pages, turn.config.directory_id)?);
        let files = vec![LOCAL_STORE.into()];
        let dirs = vec!["".into()];
        self.requests
            .push_back(DiskRequest::SyncMany { files, dirs });
        Ok(())
    }
}
