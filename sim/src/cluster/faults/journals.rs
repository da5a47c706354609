//! Faults that damage a node's journal, checkpoint log or local store, or add a segment that its journal does not list.
//!
//! A damaged node must refuse to start and leave the file unchanged, or else have lost nothing. After a refusal the
//! operator gives the node an empty directory, which it fills from its peers.

use crate::choices::Choices;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::world::World;
use crate::disk::faults::Ending;
use crate::kernel::foreign::{Placement, is_kept};
use crate::kernel::paths::dir_of;

impl World {
    /// Applies the damage that is planned for this node's next start, if the cluster can survive losing its directory.
    pub fn damage_journal(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if !std::mem::take(&mut node.has_damage_coming) {
            return;
        }
        let skipped = |why| format!("journal-damage n{index}: {why}");
        if !node.has_served {
            let text = skipped("the node had not served from its data directory yet");
            return self.findings.not_as_planned.push(text);
        }
        if !self.can_spare(index) {
            let text = skipped("the cluster could not spare its data directory");
            return self.findings.not_as_planned.push(text);
        }
        let node = &mut self.nodes[index];
        let mut draw = self.draws.of("journal", index as u64);
        // After a crash, a broker cannot distinguish bit rot in the last block from a torn write.
        let rot = if node.has_stopped_cleanly {
            Ending::JournalRot
        } else {
            Ending::JournalLost
        };
        let others = [
            Ending::JournalLost,
            Ending::JournalsLost,
            Ending::JournalCut,
            Ending::NewerFormat,
        ];
        let kind = if draw.chance(1, 2) {
            rot
        } else {
            draw.pick(&others)
        };
        let file = node.disk.damage_journal(kind, true, &mut draw);
        let text = format!("{} in {file}", kind.name());
        node.damaged_journal = Some((node.disk.bytes(&file), file));
        node.has_served = false;
        self.findings.count("journal-damaged");
        self.findings
            .trace("fault", format_args!("n{index}: {text}"));
        self.observe_node_fault(index, &text, self.now_us);
    }

    /// Checks the refusal of a node with a damaged journal, and then wipes the node.
    pub fn refused_journal(&mut self, index: usize, reason: &str) -> Verdict {
        let node = &mut self.nodes[index];
        let (bytes, file) = node.damaged_journal.take().expect("it is damaged");
        require!(
            reason.contains("journal/"),
            "refusal",
            "n{index} names no file: {reason}"
        );
        let is_as_it_was = bytes.is_none() || node.disk.bytes(&file) == bytes;
        require!(is_as_it_was, "refusal", "n{index} has changed {file}");
        self.findings.count("journal-refused");
        self.kill(index, self.now_us + 200_000);
        self.wipe(index);
        Ok(())
    }

    /// Crashes a node, and puts a foreign segment into one of its partitions.
    pub fn place_foreign(&mut self, index: usize, until_us: u64, mut draw: Choices) {
        let placement = Placement::draw(&self.nodes[index], &mut draw);
        self.kill(index, until_us);
        if let Some((path, bytes)) = placement.and_then(|it| it.put(&mut self.nodes[index].disk)) {
            self.findings.count("foreign-placed");
            self.findings
                .trace("fault", format_args!("n{index} finds {path}"));
            self.damage.foreign.insert((index, path), bytes);
        }
    }

    /// Checks that no broker has destroyed a foreign segment of a replica that it still has.
    pub fn keeps_foreign_segments(&self) -> Verdict {
        for ((index, path), bytes) in &self.damage.foreign {
            let node = &self.nodes[*index];
            let replica = node.replicas().find(|it| it.log().dir() == dir_of(path));
            let known = replica.and_then(|it| self.history.metadata.partitions.get(&it.log().id()));
            // A replica that was moved away and back has an empty directory, and a restored one has an old copy.
            let is_same = known.is_some_and(|it| it.former_replicas & 1 << index == 0);
            require!(
                !is_same || node.was_restored || is_kept(&node.disk, path, bytes),
                "foreign-destroyed",
                "n{index}: {path}"
            );
        }
        Ok(())
    }
}
