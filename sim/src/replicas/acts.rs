//! The random actions of one step, by clients, the other brokers and faults.

use bytes::Bytes;
use seedlog_core::batch::{BatchSpec, HEAD_LEN, build_batch, place, take_record};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::ledger::{Ledger, Proposal};
use seedlog_core::log::OffsetRange;
use seedlog_core::partition::{Leadership, Watermark};
use seedlog_core::storage::Appending;

use super::counters::{Counters, Op, TIMEOUT_MS};
use super::model::{Broken, same};
use super::process::{LedgerRequest, Process};
use super::{LEDGER, Run, id};
use crate::disk::faults::FaultKind;

const KEYS: u64 = 16;

pub(super) fn placed(batch: &Bytes, base: i64, epoch: i32) -> Bytes {
    let (_, header, records) = place(batch, base, epoch, None);
    [header, records].concat().into()
}

impl Run {
    pub(super) fn step(&mut self) -> Result<(), Broken> {
        let index = self.choices.below(3) as usize;
        match self.choices.below(1_000) {
            0..3 => self.crash(false),
            3..8 => self.crash(true),
            8..12 => self.disk_fault(),
            12..30 => self.disk.heal(),
            30..70 => self.pass([1, 30, 600][index]),
            70..540 => drop(self.disk_step()),
            _ if !self.process.open => drop(self.disk_step()),
            540..543 => self.restart_at_rest()?,
            543..580 => {
                let leads = self.choices.chance(2, 3);
                self.elect(index, leads)?
            }
            580..586 if index != LEDGER => self.delete(index),
            586..590 => self.misread(index),
            590..720 => self.hear(index),
            _ => self.write(index)?,
        }
        self.deliver()?;
        self.fire_timer()?;
        if self.choices.chance(2, 3) {
            self.settle()
        } else {
            Ok(())
        }
    }

    fn disk_fault(&mut self) {
        let kinds = [
            FaultKind::WriteError,
            FaultKind::ShortWrite,
            FaultKind::SyncError,
            FaultKind::ReadError,
            FaultKind::ShortRead,
        ];
        let value = self.choices.below(8_000);
        match kinds.get(self.choices.below(8) as usize) {
            Some(kind) => self.disk.arm(*kind, value),
            None if value.is_multiple_of(3) => self.disk.broken = self.disk.some_folder(value / 3),
            None => self.disk.room = Some(value),
        }
    }

    /// Begins a new leader epoch. If another broker leads, this replica may have to truncate uncommitted batches.
    fn elect(&mut self, index: usize, leads: bool) -> Result<(), Broken> {
        let Process { lanes, storage, .. } = &mut self.process;
        let model = &mut self.models[index];
        (model.epoch, model.told, model.leads_from) =
            (model.epoch + 1, [0; 2], leads.then(|| model.end()));
        if leads {
            storage.lead(
                id(index),
                Leadership {
                    epoch: model.epoch,
                    rule: model.rule,
                    others: vec![NodeId(1), NodeId(2)],
                    ..Leadership::default()
                },
            );
            if self.choices.chance(1, 2) && storage.has_room_for(0, false) {
                storage.begin_epoch(id(index));
                model.empty_epoch = Some(model.epoch);
            }
            return Ok(());
        }
        storage.resign(id(index), model.epoch);
        let too_far = storage.truncate(&lanes.turn(), id(index), model.watermark - 1);
        same("commit-rule", too_far.is_err(), true)?;
        let offset = self
            .choices
            .between(model.committed as u64, model.end() as u64) as i64;
        if offset < model.end() && storage.has_room_to_truncate() {
            same(
                "commit-rule",
                storage.truncate(&lanes.turn(), id(index), offset),
                Ok(()),
            )?;
            model.truncate(offset);
            self.mark("truncated");
        }
        self.models[index].check_derived(self.replica(index).log())
    }

    /// Delivers a follower's progress or the leader's high watermark. Some reports come from the previous epoch.
    fn hear(&mut self, index: usize) {
        let model = &mut self.models[index];
        let from = self.choices.below(2) as usize;
        let late = self.choices.chance(1, 8);
        let offset = model.boundary(model.durable - self.choices.below(3) as i64);
        if !late {
            model.told[from] = model.told[from].max(offset);
        }
        let epoch = model.epoch - i32::from(late);
        self.process.storage.heard(
            id(index),
            NodeId(from as i32 + 1),
            Watermark { epoch, offset },
        );
    }

    fn delete(&mut self, index: usize) {
        let model = &mut self.models[index];
        let offset = (model.watermark - self.choices.below(12) as i64).max(0);
        if self.process.storage.admin_room(true).is_some() {
            model.start = model.start.max(offset);
            self.process
                .storage
                .stage_log_start(id(index), offset, None);
        }
    }

    /// Reports the last committed offsets as damaged or as intact, as a reader would.
    fn misread(&mut self, index: usize) {
        let to = self.models[index].watermark;
        let from = (to - self.choices.below(30) as i64).max(self.models[index].start);
        if from < to {
            self.process.storage.note_range(
                id(index),
                OffsetRange { from, to },
                self.choices.chance(1, 2),
            );
        }
    }

    /// Builds the next batch of a random idempotent producer, or a batch with a record of the ledger.
    fn batch(&mut self, index: usize) -> Bytes {
        if index == LEDGER {
            let (key, value) =
                Counters::encode(&(self.choices.below(KEYS) as u8, self.choices.below(1 << 40)));
            return build_batch(
                BatchSpec::plain(1),
                &[(key.as_deref(), value.as_deref().unwrap_or_default())],
            );
        }
        let producer_id = self.choices.below(6) as i64;
        let last = self.models[index]
            .batches
            .iter()
            .rfind(|it| it.0.producer_id == producer_id);
        let (producer_epoch, base_sequence) = match last {
            Some((header, _)) if self.choices.chance(1, 10) => (header.producer_epoch + 1, 0),
            Some((header, _)) => (header.producer_epoch, header.last_sequence() + 1),
            None => (0, 0),
        };
        let value = self
            .choices
            .seed()
            .repeat(self.choices.pick(&[1, 1, 4, 30]));
        let spec = BatchSpec {
            timestamp: 1,
            producer_id,
            producer_epoch,
            base_sequence,
        };
        build_batch(
            spec,
            &vec![(None, &value[..]); self.choices.between(1, 3) as usize],
        )
    }

    /// Writes to the partition: as a client if this broker leads, and otherwise as the leader that replicates to it.
    fn write(&mut self, index: usize) -> Result<(), Broken> {
        if index == LEDGER && (self.models[index].leads_from.is_some() || self.choices.chance(1, 4))
        {
            let request = (
                self.choices.pick(&[Op::Add, Op::Add, Op::Get]),
                self.choices.below(KEYS) as u8,
            );
            return self.ask(request);
        }
        let batch = self.batch(index);
        let Process { lanes, storage, .. } = &mut self.process;
        let model = &mut self.models[index];
        let gap = i64::from(model.leads_from.is_none() && self.choices.chance(1, 4)) * 3;
        let stored = placed(&batch, model.end() + gap, model.epoch);
        let refused = match model.leads_from {
            None => storage
                .append_replicated(&lanes.turn(), id(index), model.end(), &stored)
                .err(),
            Some(_) if !storage.has_room_for(batch.len(), false) => return Ok(()),
            Some(_) => match storage.produce(&mut lanes.turn(), id(index), &batch, None) {
                Some(Appending::Refused(error, _)) => Some(error.code),
                Some(Appending::Appended(_)) | None => None,
            },
        };
        match refused {
            None => model.append(stored),
            Some(code) => same("unexpected-error", code, ErrorCode::KafkaStorageError)?,
        }
        same(
            "replica-end",
            self.replica(index).log().end(),
            self.models[index].end(),
        )
    }

    /// Returns the values that a counter has had, each with the end offset of its batch.
    fn history(&self, key: u8) -> Vec<(i64, u64)> {
        let each = self.models[LEDGER]
            .batches
            .iter()
            .flat_map(|(header, bytes)| {
                let mut plain = &bytes[HEAD_LEN..];
                let records = std::iter::from_fn(move || take_record(&mut plain).ok());
                let own = records
                    .filter_map(|it| Counters::decode(it.key, it.value))
                    .filter(|it| it.0 == key);
                own.map(|(_, value)| (header.next_offset(), value))
            });
        [(0, 0)].into_iter().chain(each).collect()
    }

    fn ask(&mut self, (op, key): (Op, u8)) -> Result<(), Broken> {
        let leads = self.models[LEDGER].leads_from.is_some();
        let mut history = self.history(key);
        let model = &self.models[LEDGER];
        let at_once = op == Op::Get && history.iter().all(|(end, _)| *end <= model.watermark);
        // A snapshot repeats a value without changing it.
        history.dedup_by_key(|(_, value)| *value);
        let (changed, value) = history.pop().unwrap_or_default();
        let (rests_on, response) = match op {
            Op::Get => (changed, value),
            Op::Add => (model.end() + 1, value + 1),
            Op::Expire => (model.end() + 1, 0),
        };
        let epoch = model.epoch;
        let before = self.process.unanswered;
        let Process {
            lanes,
            ledgers,
            unanswered,
            ..
        } = &mut self.process;
        let proposal = match ledgers.decide(
            &lanes.turn(),
            id(LEDGER),
            (op, key),
            Some(LedgerRequest {
                epoch,
                response,
                rests_on,
            }),
        ) {
            Ok(proposal) if leads => proposal,
            Err(ErrorCode::CoordinatorLoadInProgress) if leads => return Ok(()),
            other => {
                return same(
                    "ledger",
                    (other.err(), leads),
                    (Some(ErrorCode::NotCoordinator), false),
                );
            }
        };
        *unanswered += 1;
        self.append(proposal)?;
        if op == Op::Get && self.process.unanswered > before {
            same("ledger-late", at_once, false)?;
            self.mark("ledger-read-parked");
        }
        let snapshot = self
            .process
            .ledgers
            .snapshot(&self.process.lanes.turn(), id(LEDGER));
        snapshot.map_or(Ok(()), |snapshot| self.append(snapshot))
    }

    /// Appends the proposal of the ledger's first timer, if that is due. Timers restart with each leadership.
    fn fire_timer(&mut self) -> Result<(), Broken> {
        let Process { lanes, ledgers, .. } = &mut self.process;
        let Some((_, proposal)) = ledgers.next_proposal(&lanes.turn(), true) else {
            return Ok(());
        };
        let now = lanes.now.mono;
        same(
            "ledger-timer",
            now,
            now.max(self.loaded_at.plus_millis(TIMEOUT_MS)),
        )?;
        self.mark("ledger-timer");
        self.append(proposal)
    }

    fn append(&mut self, proposal: Proposal<Counters>) -> Result<(), Broken> {
        let Process {
            lanes,
            storage,
            ledgers,
            ..
        } = &mut self.process;
        let model = &mut self.models[LEDGER];
        if !storage.has_room_for(proposal.bytes(), false) {
            ledgers.refused(
                &lanes.turn(),
                id(LEDGER),
                proposal,
                ErrorCode::CoordinatorNotAvailable,
            );
            return self.deliver();
        }
        same(
            "ledger",
            storage.append_own(
                &lanes.turn(),
                id(LEDGER),
                proposal.batches(),
                proposal.is_snapshot(),
            ),
            Ok(()),
        )?;
        for batch in proposal.batches() {
            model.append(placed(batch, model.end(), model.epoch));
        }
        ledgers.appended(&lanes.turn(), id(LEDGER), proposal);
        self.deliver()
    }

    /// Heals the disk and lets it work for a while. Returns true if no work is left.
    fn drain(&mut self) -> Result<bool, Broken> {
        self.disk.heal();
        for _ in 0..500 {
            self.settle()?;
            let worked = self.disk_step();
            self.deliver()?;
            if !worked
                && self.process.storage.is_at_rest()
                && self.process.ledgers.to_load().is_none()
            {
                return Ok(true);
            }
            self.pass(if worked { 0 } else { 100 });
        }
        Ok(false)
    }

    /// Checks that once storage is idle, even the state that no request waits for survives a power loss.
    fn restart_at_rest(&mut self) -> Result<(), Broken> {
        if !self.drain()? {
            return Ok(());
        }
        let begun = self.models.each_ref().map(|it| it.empty_epoch);
        let facts = |run: &Run| {
            [0, 1, 2].map(|index| {
                let log = run.replica(index).log();
                let faulty = log
                    .faulty()
                    .iter()
                    .flat_map(|it| it.from.max(log.start())..it.to);
                (log.start(), log.position(), Vec::from_iter(faulty))
            })
        };
        let before = facts(self);
        self.crash(true);
        self.drain()?;
        for (index, epoch) in begun.into_iter().enumerate().filter(|it| it.1.is_some()) {
            same(
                "replica-epochs",
                self.replica(index).log().epochs().last().map(|it| it.0),
                epoch,
            )?;
        }
        same("replica-lost", facts(self), before)
    }

    /// Lets the other brokers commit everything. Then every request must have its response, and the journal free space.
    pub(super) fn finish(&mut self) -> Result<(), Broken> {
        self.drain()?;
        (0..3).try_for_each(|index| self.elect(index, false))?;
        for _ in 0..3 {
            for (index, model) in self.models.iter_mut().enumerate() {
                let epoch = model.epoch;
                let offset = model.durable.min(model.end());
                model.told[0] = offset;
                self.process
                    .storage
                    .heard(id(index), NodeId(1), Watermark { epoch, offset });
            }
            self.pass(600);
            self.drain()?;
        }
        let state = (
            self.drain()?,
            self.process.unanswered,
            self.process.storage.has_room_for(0, true),
        );
        same("rest", state, (true, 0, true))?;
        self.process.storage.check_index();
        self.restart_at_rest()
    }
}
