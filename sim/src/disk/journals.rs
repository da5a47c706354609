//! Damages the files that recovery reads: the journals, their checkpoint logs and the local store.

use seedlog_core::log::journal::{FILE_HEADER, FILE_PRELUDE, PAGE};
use seedlog_core::shard::LOCAL_STORE;

use super::SimDisk;
use crate::choices::Choices;
use crate::disk::faults::Ending;

/// The offsets of the version and of the checksums in a journal's header. Each checksum covers all bytes before it.
const VERSION_AT: usize = 11;
const CRCS_AT: [usize; 2] = [FILE_PRELUDE, FILE_HEADER];

impl SimDisk {
    /// Damages one file that recovery reads, or all journals, and returns the file's name. A segment of the metadata
    /// log is spared if `has_copies` is set, because a peer would repair it.
    pub(crate) fn damage_journal(
        &mut self,
        kind: Ending,
        has_copies: bool,
        choices: &mut Choices,
    ) -> String {
        let file = self.file_to_damage(kind, has_copies, choices);
        match kind {
            Ending::JournalRot | Ending::JournalRotInUse => self.change(&file, &mut |bytes| {
                let page = choices.below((bytes.len() as u64).div_ceil(PAGE)) * PAGE;
                let at = (page + choices.below(512)) as usize % bytes.len();
                bytes[at] ^= 1 << choices.below(8);
            }),
            Ending::JournalLost => self.lose(&file),
            Ending::JournalsLost => {
                for (name, _) in self.list("journal") {
                    self.lose(&format!("journal/{name}"));
                }
            }
            Ending::JournalCut => {
                let bytes = self.bytes(&file).unwrap_or_default();
                let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
                let len = choices.below(used as u64 + 1) as usize;
                self.lose(&file);
                self.put(&file, bytes.slice(..len));
            }
            Ending::NewerFormat => self.change(&file, &mut |bytes| {
                for page in bytes.chunks_mut(PAGE as usize).take(2) {
                    page[VERSION_AT] += 1;
                    for at in CRCS_AT {
                        let crc = crc32c::crc32c(&page[..at]);
                        page[at..at + 4].copy_from_slice(&crc.to_be_bytes());
                    }
                }
            }),
        }
        file
    }

    /// Picks a journal. For `JournalRot` and `JournalLost`, picks another file that recovery reads half of the time.
    fn file_to_damage(&self, kind: Ending, has_copies: bool, choices: &mut Choices) -> String {
        let other =
            matches!(kind, Ending::JournalRot | Ending::JournalLost) && choices.chance(1, 2);
        let is_spared = |path: &str| has_copies && path.starts_with("journal/metadata/");
        let is_read = |path: &&str| {
            (path.starts_with("journal/") && !is_spared(path)) || *path == LOCAL_STORE
        };
        let fits = |path: &&str| {
            path.ends_with(".ring") != other && self.bytes(path).is_some_and(|it| !it.is_empty())
        };
        let files: Vec<&str> = self.paths().filter(is_read).filter(fits).collect();
        files[choices.below(files.len() as u64) as usize].to_string()
    }
}
