//! The local store: what this node must remember of itself, and no other node can tell it.
//!
//! One file has two copies, a page each. They are overwritten one after the other, so a crash spares one, and nothing
//! rests on new facts before both have them, so damage to one loses nothing. If neither can be read the broker does
//! not start: it might vote twice, or resume an epoch.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::codec::{Form, Reader, Wire, Writer};
use crate::contract::peer::VoterSet;
use crate::contract::{DiskAction, HaltCause, LOCAL_STORE};
use crate::disk::{DiskDone, DiskError, DiskRequest, DiskResult};
use crate::ids::{NodeId, OpId, Uuid};
use crate::log::format::ring::PAGE;
use crate::schema;
use crate::turn::Turn;

const DRAFT: &str = "local-store.new";
const MAGIC: &[u8] = b"SEEDLOGL";
/// The version that is written. All from 1 on are read.
const VERSION: u8 = 1;

schema! {
    /// What the store holds.
    pub struct NodeState {
        /// Starts of this broker so far.
        incarnation: i32;
        /// Shards whose journals may hold something.
        journals: u16;
        /// Every partition is in the journal that it has where so many shards run; 0 while some move.
        home: u16;
        /// The last epoch of the metadata quorum in which it has voted.
        vote_epoch: i32;
        /// For whom.
        voted_for: NodeId = NodeId(-1);
        /// The checksum of [`crate::config::Config::voters`]; 0 if it is alone. Older builds have left zeros from here on.
        voters: u32;
        /// In a cluster: it votes.
        is_voter: bool;
        /// The newest voters that it knows.
        voter_set: VoterSet;
        /// The metadata had its last registration that it knows of at this offset.
        registered_at: i64;
    }

    /// One copy, between magic and version and the checksum at the end of its page.
    struct Stored {
        directory: Uuid;
        /// One up with every change.
        sequence: u64;
        facts: NodeState;
    }
}

impl Stored {
    fn encode(&self) -> Bytes {
        let fields = Writer::new(VERSION.into(), Form::Stored).apart(|writer| self.write(writer));
        let mut page = [MAGIC, &[VERSION], &fields].concat();
        page.resize(PAGE as usize - 4, 0);
        page.extend(crc32c::crc32c(&page).to_be_bytes());
        page.into()
    }

    /// `None` if it is damaged; an error if it is whole and not for this broker to use.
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

/// The file of a lone broker that has started so often, and has every partition at home in one of so many journals.
/// A migration writes it.
pub fn standalone_local_store(node: NodeId, directory: Uuid, shards: u16, starts: i32) -> Bytes {
    let facts = NodeState {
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
        facts,
    };
    stored.encode().repeat(2).into()
}

/// The store, and what is being done to its file.
#[derive(Clone, Debug, Default)]
pub struct LocalStore {
    /// What the reads of the copies have brought so far.
    reads: Vec<DiskResult>,
    /// The newer copy, and its page.
    newest: Option<(Stored, u64)>,
    /// Each is asked for once the one before it is done.
    requests: VecDeque<DiskRequest>,
    running: Option<OpId>,
}

impl LocalStore {
    /// Read it. Each copy is read alone, as a bad sector fails a whole read. Then it is synced: the last start may have
    /// died before it had.
    pub fn open(&mut self, turn: &mut Turn) {
        let read = |page| DiskRequest::Read {
            file: LOCAL_STORE.into(),
            offset: page * PAGE,
            len: PAGE,
            past_cache: true,
        };
        self.requests = [0, 1].map(read).into();
        self.go_on(turn);
    }

    fn go_on(&mut self, turn: &mut Turn) {
        self.running = self.requests.pop_front().map(|request| turn.disk(request));
    }

    /// The operation that it waits for. Without one, its facts are durable.
    pub fn running(&self) -> Option<OpId> {
        self.running
    }

    /// What it holds; `None` if there is no such file.
    pub fn facts(&self) -> Option<NodeState> {
        self.newest.as_ref().map(|(stored, _)| stored.facts.clone())
    }

    /// It holds these from now on.
    pub fn write(&mut self, turn: &mut Turn, facts: NodeState) {
        let sequence = self
            .newest
            .as_ref()
            .map_or(0, |(stored, _)| stored.sequence + 1);
        let stored = Stored {
            directory: turn.config.directory_id,
            sequence,
            facts,
        };
        let write = |file: &str, page: u64, copies| DiskRequest::Write {
            file: file.into(),
            offset: page * PAGE,
            pieces: vec![stored.encode(); copies],
            sync: file == DRAFT || !planted!(turn, LocalStoreNotSynced),
        };
        self.requests = match self.newest.replace((stored.clone(), 0)) {
            // The copy that is believed goes last: the other may be damaged.
            Some((_, page)) => [1 - page, page]
                .map(|page| write(LOCAL_STORE, page, 1))
                .into(),
            // Under its own name there is never half a store.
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
        self.go_on(turn);
    }

    /// That operation has ended.
    ///
    /// # Errors
    /// Why the broker cannot go on.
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
        self.go_on(turn);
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
        let mut copies = Vec::new();
        for (read, page) in self.reads.iter().zip(0..) {
            if let Ok(DiskDone::Data(bytes)) = read {
                copies
                    .extend(Stored::decode(bytes, turn.config.directory_id)?.map(|it| (it, page)));
            }
        }
        let newest = copies.into_iter().max_by_key(|(stored, _)| stored.sequence);
        self.newest = Some(newest.ok_or(HaltCause::LocalStoreDamaged)?);
        let (files, dirs) = (vec![LOCAL_STORE.into()], vec!["".into()]);
        self.requests
            .push_back(DiskRequest::SyncMany { files, dirs });
        Ok(())
    }
}
