//! Judges what brokers put into the store and delete there, and what they leave behind.

use seedlog_core::contract::RemoteRequest;
use seedlog_core::format::archive::Key;

use super::archive::{Listed, highest_index};
use super::{Archived, Judge};
use crate::cluster::check::monitor::Monitor;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::report::words::InWords;
use crate::cluster::world::World;
use crate::cluster::world::node::ShardAddress;
use crate::cluster::world::store::Objects;

impl Judge {
    /// Checks that neither a pointer nor a restore needs a key that is about to be deleted.
    pub fn check_deletion(&self, objects: &Objects, monitor: &Monitor, text: &str) -> Verdict {
        let key = Key::parse(text)
            .ok_or_else(|| ("tier-deleted", format!("{text} is no key of an archive")))?;
        let archive = monitor
            .newest()
            .archives()
            .iter()
            .find(|it| it.id() == key.archive.id());
        require!(
            self.archives.contains(&key.archive.id()),
            "tier-deleted",
            "{text} is deleted, and is of an archive that the metadata never had"
        );
        require!(
            !self.partitions.values().any(|it| it.keys.contains(text)),
            "tier-deleted",
            "{text} is deleted, and its pointer or that of a restored topic leads to it"
        );
        if archive.is_none_or(|it| it.is_deleted()) {
            // The controller forgets an archive once it is empty, and a former controller may still be deleting.
            return Ok(());
        }
        let highest = highest_index(objects, &key.archive, key.partition, key.fork);
        let restored = highest
            .map(|(key, it)| Listed::of(objects, key, &it))
            .transpose()?;
        require!(
            restored.is_none_or(|it| !it.keys.contains(text)),
            "tier-deleted",
            "{text} is deleted, and its fork's highest index needs it"
        );
        // A leader cannot tell one further index from one that was never committed, and may replace it.
        let is_ahead = |id, it: &Archived| {
            self.backup
                .as_ref()
                .is_some_and(|numbers| it.pointer.number > numbers.get(id).unwrap_or(&0) + 1)
        };
        require!(
            !self
                .inherited
                .iter()
                .any(|(id, it)| is_ahead(id, it) && it.keys.contains(text)),
            "tier-deleted",
            "{text} is deleted by a cluster that was restored from a backup"
        );
        Ok(())
    }
}

impl World {
    pub fn check_store_request(
        &mut self,
        place: ShardAddress,
        request: &RemoteRequest,
        is_private: bool,
    ) -> Verdict {
        let key = request.key();
        let is_put = matches!(request, RemoteRequest::Put { .. });
        if Key::parse(key).is_none() || !(is_put || matches!(request, RemoteRequest::Delete { .. }))
        {
            return Ok(());
        }
        require!(
            !is_private,
            "tier-lost",
            "{} changes {key} in a store that no other node uses",
            place.words()
        );
        require!(
            !is_put || self.tiers.put.insert(key.into()),
            "tier-fence",
            "{} puts {key} again",
            place.words()
        );
        Ok(())
    }

    /// Checks that the store has only what pointers lead to, what their next indexes may still use, and old forks.
    pub fn has_no_orphans(&self) -> Verdict {
        for key in self
            .store
            .objects
            .keys()
            .filter(|_| !self.history.is_recovered)
        {
            let Some(parsed) = Key::parse(key) else {
                continue;
            };
            let mut known = self.tiers.partitions.iter();
            let own = known
                .find(|(id, it)| (it.archive, id.index) == (parsed.archive.id(), parsed.partition));
            let is_needed = own.is_some_and(|(_, it)| {
                it.keys.contains(key)
                    || parsed.fork < it.pointer.fork
                    || parsed.name.number > it.pointer.number
                    || it.pointer.index.as_ref().is_some_and(|it| it.key == *key)
            });
            require!(is_needed, "leak", "the store keeps {key}");
        }
        Ok(())
    }
}
