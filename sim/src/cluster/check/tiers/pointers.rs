//! Follows each committed pointer to its batches, and compares them with the committed log.

use std::collections::BTreeSet;

use seedlog_core::batch::HEAD_LEN;
use seedlog_core::format::archive::{Entry, Key, Table};
use seedlog_core::ids::PartitionId;
use seedlog_core::image::Pointer;

use super::Archived;
use super::archive::{Listed, contents, indexed_end, is_aborted};
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::world::World;
use crate::cluster::world::store::{DEADLINE_US, LATE_US};

impl World {
    /// Judges the pointers of the newest metadata that have changed.
    pub fn check_pointers(&mut self) -> Verdict {
        self.check_forgotten_archives()?;
        let archives = self.monitor.newest().archives();
        self.tiers
            .archives
            .extend(archives.iter().map(|it| it.id()));
        let is_dropped = |(id, it): &(&PartitionId, &Archived)| {
            archives
                .of_topic(id.topic)
                .is_none_or(|now| now.id() != it.archive)
        };
        let dropped = Vec::from_iter(
            self.tiers
                .partitions
                .iter()
                .filter(is_dropped)
                .map(|(id, it)| (*id, it.pointer.end)),
        );
        let changed = self.monitor.partitions().filter_map(|(id, _)| {
            let archive = archives.of_topic(id.topic)?;
            let pointer = archive.pointer(id.index)?;
            let known = self.tiers.partitions.get(&id);
            known
                .is_none_or(|it| it.pointer != *pointer)
                .then(|| (id, archive.id(), pointer.clone()))
        });
        let changed = Vec::from_iter(changed);
        for (id, end) in dropped {
            self.tiers.partitions.remove(&id);
            self.archive_deleted(id, end);
        }
        for (id, archive, pointer) in changed {
            let before = self.tiers.partitions.remove(&id);
            let mut archived = before.clone().unwrap_or(Archived {
                archive,
                ..Archived::default()
            });
            let verdict = self.follow(id, &mut archived, pointer, before.map(|it| it.pointer));
            self.tiers.partitions.insert(id, archived);
            verdict.map_err(|(rule, text)| (rule, format!("{id:?}: {text}")))?;
        }
        Ok(())
    }

    /// Checks that the metadata keeps a deleted archive for as long as a Put to it may still take effect.
    fn check_forgotten_archives(&mut self) -> Verdict {
        let mut before = std::mem::take(&mut self.tiers.deleted_us);
        let archives = self.monitor.newest().archives().iter();
        for id in archives.filter(|it| it.is_deleted()).map(|it| it.id()) {
            let since_us = before.remove(&id).unwrap_or(self.now_us);
            self.tiers.deleted_us.insert(id, since_us);
        }
        for (id, since_us) in before {
            require!(
                self.now_us >= since_us + DEADLINE_US + LATE_US,
                "leak",
                "the archive {id:?} is forgotten while a late Put could still add to it"
            );
        }
        Ok(())
    }

    fn follow(
        &mut self,
        id: PartitionId,
        archived: &mut Archived,
        pointer: Pointer,
        before: Option<Pointer>,
    ) -> Verdict {
        archived
            .compared_in
            .take_if(|_| archived.pointer.fork != pointer.fork);
        archived.pointer = pointer.clone();
        archived.indexed_end = indexed_end(&self.store.objects, &pointer);
        self.tiers.note_backup_of(id, &pointer);
        if let Some(before) = &before {
            let start = self.monitor.commits.get(&id).map_or(0, |it| it.start);
            archived.was_overtaken |= start > before.end;
            check_succession(
                before,
                &pointer,
                self.history.is_recovered || start > before.end,
            )?;
        }
        let verdict = self.check_visible_start(id, pointer.start, None);
        self.inside(verdict)?;
        // Metadata that has gone back may name what is deleted. Its leaders fork before they rely on it.
        let is_inherited = |key| pointer.number > 0 && self.tiers.is_outdated(key);
        let Some(index) = pointer
            .index
            .as_ref()
            .filter(|it| !is_inherited(&it.key) && !pointer.is_empty())
        else {
            archived.keys = BTreeSet::new();
            return Ok(());
        };
        self.findings.count("pointer-judged");
        require!(
            Key::parse(&index.key).is_some_and(|it| it.archive.id() == archived.archive),
            "tier-lost",
            "the pointer needs {}, which the next upload to that other archive deletes",
            index.key
        );
        let listed = Listed::of_part(&self.store.objects, index)?;
        self.findings.count_if(
            "pointer-with-page",
            listed.keys.len() > listed.objects.len() + 1,
        );
        let ends = listed.objects.first().zip(listed.objects.last());
        require!(
            ends.is_some_and(
                |(first, last)| first.start <= pointer.start && last.end >= pointer.end
            ),
            "tier-lost",
            "{} lacks some of the offsets {}..{}",
            index.key,
            pointer.start,
            pointer.end
        );
        let known = std::mem::replace(&mut archived.keys, listed.keys);
        for entry in listed
            .objects
            .iter()
            .filter(|it| !known.contains(&it.part.key))
        {
            let mut entry = entry.clone();
            entry.end = entry.end.min(pointer.end);
            self.check_object(id, archived, &entry)?;
        }
        Ok(())
    }

    fn check_object(&mut self, id: PartitionId, archived: &mut Archived, entry: &Entry) -> Verdict {
        let (table, batches) = contents(&self.store.objects, entry)?;
        let key = &entry.part.key;
        let inherited = self.tiers.adopted(id, archived.archive);
        for (header, batch) in &batches {
            let base = header.base_offset;
            // After a recovery, the survivor's own batch may span the object's start, and begin where a deleted one did.
            let adopted = inherited
                .and_then(|it| it.batches.get(&base))
                .filter(|it| it.0.next_offset() > entry.start);
            let known = archived.batches.get(&base).or(adopted);
            require!(
                known.is_none_or(|it| it.1 == batch),
                "tier-differs",
                "{key} has another batch at offset {base} than the archive had"
            );
            archived.batches.insert(base, (*header, batch.clone()));
        }
        if self.options.clients_only || self.monitor.lossy.contains(&id) {
            return Ok(());
        }
        let commits = &self.monitor.commits[&id];
        let stored = batches
            .iter()
            .map(|(header, batch)| (*header, batch.slice(HEAD_LEN..)));
        require!(
            entry.end <= commits.end
                && stored.eq(commits.overlapping(entry.start..entry.end).cloned()),
            "tier-differs",
            "{key} does not have the committed batches {}..{}",
            entry.start,
            entry.end
        );
        self.findings.count("object-judged");
        self.check_aborted(id, entry, &table)
    }

    /// Checks that each transaction in an object is decided, and that the table has the aborted ones.
    fn check_aborted(&mut self, id: PartitionId, entry: &Entry, table: &Table) -> Verdict {
        let Some(fold) = self.transactions.fold(id) else {
            return Ok(());
        };
        let batches = self.monitor.commits[&id].overlapping(entry.start..entry.end);
        for (header, _) in batches.filter(|(it, _)| it.is_transactional() && !it.is_control()) {
            let offset = header.base_offset;
            let is_listed = is_aborted(table, header);
            require!(
                fold.outcome_of(offset) == Some(!is_listed),
                "tier-differs",
                "the table of {} gives offset {offset} another outcome than the committed log",
                entry.part.key
            );
            self.findings.count_if("aborted-archived", is_listed);
        }
        Ok(())
    }
}

/// Checks that a pointer builds on an earlier one. The judge sees the metadata only after turns, so it may miss some.
fn check_succession(before: &Pointer, pointer: &Pointer, may_fork: bool) -> Verdict {
    let follows = if pointer.fork == before.fork {
        let has_new_index = pointer.number > before.number;
        let number = pointer
            .index
            .as_ref()
            .and_then(|it| Key::parse(&it.key))
            .map(|it| it.name.number);
        pointer.end >= before.end
            && if has_new_index {
                number == Some(pointer.number)
            } else {
                (pointer.number, &pointer.index) == (before.number, &before.index)
            }
    } else {
        may_fork && pointer.fork > before.fork
    };
    require!(
        follows && pointer.start >= before.start,
        "tier-fence",
        "the pointer \"{pointer}\" does not build on \"{before}\""
    );
    Ok(())
}
