//! A bit flips in a file that only a start reads, on a copy of the disk of a broker at rest. Every seed does this: an
//! ending hits one of these files in a few seeds of a thousand, and accepts both a refusal and a start.

use seedlog_core::log::journal::PAGE;
use seedlog_core::shard::{LOCAL_STORE, Shard};

use super::fork::Fork;
use super::view::View;
use crate::choices::Choices;

/// The checkpoint file with the last manifest of one of this shard's logs, if any has one.
fn checkpoint_file(shard: &Shard) -> Option<String> {
    let replicas = shard.replicas().chain(shard.metadata_replica());
    let number = replicas.map(|it| it.log().checkpoint_file()).max()?;
    let name = shard.config().shard_name();
    (number > 0).then(|| format!("journal/{name}.checkpoints{}", number % 2))
}

impl View<'_> {
    /// Either copy of the local store is enough to start on, and no checkpoint log is believed with a wrong bit.
    pub(super) fn start_on_rot(&mut self) {
        let mut choices = Choices::new(self.plan.seed, "rotten-start", 0);
        let copy = choices.below(2);
        match self.refusal_of_rot(LOCAL_STORE, copy, &mut choices) {
            None => self.mark("local-store-rot-borne"),
            Some(reason) => {
                let text = format!("one copy of {LOCAL_STORE} is whole, and: {reason}");
                self.history.violate("halt", text);
            }
        }
        let shards = self.node.shards.iter();
        let files: Vec<String> = shards.filter_map(checkpoint_file).collect();
        let Some(file) = files.get(choices.below(files.len().max(1) as u64) as usize) else {
            return;
        };
        match self.refusal_of_rot(file, 0, &mut choices) {
            Some(reason) if reason.starts_with(file) => self.mark("checkpoint-rot-refused"),
            reason => {
                let text = format!("{file} has a wrong bit, and a start says {reason:?}");
                self.history.violate("refusal", text);
            }
        }
    }

    /// Why a start is refused once a bit of this page of the file has flipped, if it is.
    fn refusal_of_rot(&self, file: &str, page: u64, choices: &mut Choices) -> Option<String> {
        let mut disk = self.fork_disk(&mut self.draws_of("rotten-start", page), false);
        let (at, bit) = (page * PAGE + choices.below(PAGE), 1 << choices.below(8));
        disk.change(file, &mut |bytes| bytes[at as usize] ^= bit);
        Fork::boot(self, disk).fatal
    }
}
