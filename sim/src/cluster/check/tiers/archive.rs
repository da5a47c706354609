//! Reads an archive straight from the store's objects, as a restore would.

use std::collections::BTreeSet;

use bytes::Bytes;
use seedlog_core::batch::{BatchHeader, verify};
use seedlog_core::format::archive::{Entry, Folder, Index, Page, Table};
use seedlog_core::image::{ArchiveName, Fork, Part, Pointer};
use seedlog_net::records;

use crate::cluster::clients::restorer::Restorable;
use crate::cluster::report::findings::{Violation, require};
use crate::cluster::world::store::Objects;

fn damaged(key: &str, why: &str) -> Violation {
    ("tier-lost", format!("{key} is damaged: {why}"))
}

/// Returns the verified bytes of a part.
pub fn read(objects: &Objects, part: &Part) -> Result<Bytes, Violation> {
    let range = part.range();
    let object = objects
        .get(&part.key)
        .filter(|it| it.len() as u64 >= range.end);
    let object = object.ok_or_else(|| ("tier-lost", format!("{} is absent or short", part.key)))?;
    let bytes = object.slice(range.start as usize..range.end as usize);
    part.verify(&bytes).map_err(|it| damaged(&part.key, it.0))?;
    Ok(bytes)
}

/// Returns the end of a pointer, or that of its index if a trim has passed it.
pub fn indexed_end(objects: &Objects, pointer: &Pointer) -> i64 {
    if !pointer.is_empty() {
        return pointer.end;
    }
    // An empty archive does without its index, so the store may have lost it. A fork then inherits nothing.
    let index = pointer
        .index
        .as_ref()
        .and_then(|it| read_index(objects, it).ok());
    index.map_or(0, |it| it.end().min(pointer.end))
}

fn read_index(objects: &Objects, part: &Part) -> Result<Index, Violation> {
    Index::decode(&read(objects, part)?).map_err(|it| damaged(&part.key, it.0))
}

/// What an index leads to.
#[derive(Clone, Debug, Default)]
pub struct Listed {
    /// The objects, in order.
    pub objects: Vec<Entry>,
    /// The keys of the index, its pages and its objects.
    pub keys: BTreeSet<String>,
}

impl Listed {
    pub fn of(objects: &Objects, key: &str, index: &Index) -> Result<Listed, Violation> {
        let mut listed = Listed::default();
        listed.keys.insert(key.into());
        for entry in &index.entries {
            if entry.is_page {
                let page = Page::decode(&read(objects, &entry.part)?);
                let own = page.and_then(|it| it.objects_of(entry));
                listed
                    .objects
                    .extend(own.map_err(|it| damaged(&entry.part.key, it.0))?);
                listed.keys.insert(entry.part.key.clone());
            } else {
                listed.objects.push(entry.clone());
            }
        }
        listed
            .keys
            .extend(listed.objects.iter().map(|it| it.part.key.clone()));
        Ok(listed)
    }

    pub fn of_part(objects: &Objects, part: &Part) -> Result<Listed, Violation> {
        Listed::of(objects, &part.key, &read_index(objects, part)?)
    }
}

/// Returns an object's table, and the batches that its entry uses.
pub fn contents(
    objects: &Objects,
    entry: &Entry,
) -> Result<(Table, Vec<(BatchHeader, Bytes)>), Violation> {
    let key = &entry.part.key;
    let table = Table::decode(&read(objects, &entry.part)?).map_err(|it| damaged(key, it.0))?;
    let mut batches = Vec::new();
    for chunk in &table.chunks {
        let own = records::batches(read(objects, &chunk.part(key))?);
        batches.extend(own.map_err(|it| damaged(key, it.0))?);
    }
    require!(
        batches.iter().all(|(_, it)| verify(it).is_ok()),
        "tier-differs",
        "{key} has a damaged batch"
    );
    batches.retain(|(it, _)| it.base_offset < entry.end);
    Ok((table, batches))
}

/// Returns the index that a restore of this fork would read: the highest that is intact.
pub fn highest_index<'a>(
    objects: &'a Objects,
    archive: &ArchiveName,
    partition: u32,
    fork: Fork,
) -> Option<(&'a String, Index)> {
    let prefix = format!("{}{partition}/{fork}/", Folder::Index.of_archive(archive));
    let mut indexes = objects.range(prefix.clone()..prefix + "~").rev();
    indexes.find_map(|(key, bytes)| Some((key, Index::decode(bytes).ok()?)))
}

impl Restorable {
    pub fn of(objects: &Objects, key: &str, index: &Index) -> Result<Restorable, Violation> {
        let mut all = Restorable {
            offsets: index.start..index.end(),
            ..Restorable::default()
        };
        for entry in Listed::of(objects, key, index)?.objects {
            let (table, mut batches) = contents(objects, &entry)?;
            batches.retain(|(it, _)| it.record_count > 0 && it.next_offset() > index.start);
            // A fork that begins within a batch borrows that batch, and uploads it too.
            batches.retain(|(_, it)| all.batches.back() != Some(it));
            for (header, batch) in batches {
                let is_aborted = is_aborted(&table, &header);
                all.aborted.extend(is_aborted.then_some(header.base_offset));
                all.batches.push_back(batch);
            }
        }
        Ok(all)
    }
}

/// Whether the table lists this batch as aborted.
pub fn is_aborted(table: &Table, header: &BatchHeader) -> bool {
    let mut own = table
        .aborted
        .iter()
        .filter(|it| it.producer_id == header.producer_id);
    own.any(|it| (it.first_offset..it.marker_offset).contains(&header.base_offset))
}
