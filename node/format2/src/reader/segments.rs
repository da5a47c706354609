//! Reads format 2 segments and verifies each batch against its index entry. Also classifies the segment files that no
//! manifest lists.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;

use bytes::Buf;
use rustix::fs::OFlags;
use seedlog_core::batch::{BatchHeader, HEADER_LEN, crc_holds, parse_bare_header};
use seedlog_core::log::SegmentName;
use seedlog_disk::handle::open_to_read;
use seedlog_disk::worker;

use super::error::ReadError;
use super::frame::Segment;
use super::journal::Version;
use super::log::Log;

const ENTRY_LEN: usize = 44;
const READ_BYTES: usize = 1 << 20;

/// A batch in a segment, as its index entry describes it.
#[derive(Clone, Copy, Debug)]
pub struct StoredBatch {
    pub base: i64,
    /// The offset after its last record.
    pub next: i64,
    pub size: u32,
    pub max_timestamp: i64,
    /// The batch header; `None` if it fails the identity checksum in the index entry.
    pub header: Option<BatchHeader>,
    /// Whether the header and the records are both intact.
    pub is_whole: bool,
}

/// The offsets of a log that cannot be read.
#[derive(Debug, Default)]
pub struct Damage {
    /// First offsets, each with the offset after the last.
    pub ranges: Vec<(i64, i64)>,
}

impl Damage {
    /// Adds the batch if it is damaged and not below the log start.
    pub fn add(&mut self, log: &Log, batch: &StoredBatch) {
        match self.ranges.last_mut() {
            _ if batch.is_whole || batch.next <= log.start => {}
            Some((_, end)) if *end == batch.base => *end = batch.next,
            _ => self.ranges.push((batch.base.max(log.start), batch.next)),
        }
    }
}

/// Returns the names and sizes of the files in a directory.
pub fn list(root: &Path, dir: &str) -> Result<Vec<(String, u64)>, ReadError> {
    worker::list(root, dir).map_err(|failure| ReadError::List {
        dir: dir.into(),
        reason: failure.split().1.unwrap_or_default(),
    })
}

/// A file that is read from its beginning on.
struct Input {
    name: String,
    reader: BufReader<File>,
}

impl Input {
    fn open(root: &Path, name: String, needed: u64) -> Result<Input, ReadError> {
        let opened = open_to_read(&root.join(&name), OFlags::NONBLOCK);
        let (file, size) = opened.map_err(|source| ReadError::Io {
            path: name.clone(),
            source,
        })?;
        if size < needed {
            return Err(ReadError::Truncated {
                path: name,
                size,
                needed,
            });
        }
        let reader = BufReader::with_capacity(READ_BYTES.min(needed as usize), file);
        Ok(Input { name, reader })
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), ReadError> {
        let read = self.reader.read_exact(bytes);
        read.map_err(|source| ReadError::Read {
            path: self.name.clone(),
            source,
        })
    }
}

/// Reads one segment, a batch at a time. A damaged batch is returned and marked. A damaged index entry or a short or
/// missing file is an error, because nothing else locates the batches.
pub struct SegmentReader<'a> {
    log: &'a Log,
    segment: &'a Segment,
    index: Input,
    batches: Input,
    /// The initial value of each index entry's checksum.
    owner: u32,
    /// The offset, file position and index entry number of the next batch.
    next: i64,
    position: u64,
    entry: u64,
    buffer: Vec<u8>,
}

impl<'a> SegmentReader<'a> {
    pub fn open(root: &Path, log: &'a Log, segment: &'a Segment) -> Result<Self, ReadError> {
        let stem = format!("{}/{}", log.dir, SegmentName::at(segment.base));
        let index_bytes = segment.entry_count.saturating_mul(ENTRY_LEN as u64);
        let partition = log.id.index.to_be_bytes();
        let identity = [&log.cluster.0[..], &log.id.topic.0, &partition].concat();
        Ok(SegmentReader {
            log,
            segment,
            index: Input::open(root, format!("{stem}.seal"), index_bytes)?,
            batches: Input::open(root, format!("{stem}.log"), segment.size)?,
            owner: match log.version {
                Version::Four => 0,
                Version::Eight => crc32c::crc32c(&identity),
            },
            next: segment.base,
            position: 0,
            entry: 0,
            buffer: Vec::new(),
        })
    }

    /// The next batch; `None` after the last.
    pub fn next_batch(&mut self) -> Result<Option<StoredBatch>, ReadError> {
        let segment = self.segment;
        if self.entry == segment.entry_count {
            return if (self.next, self.position) == (segment.end, segment.size) {
                Ok(None)
            } else {
                Err(self.bad_entry())
            };
        }
        let mut entry = [0; ENTRY_LEN];
        self.index.fill(&mut entry)?;
        let mut fields = &entry[..];
        let (base, next, position) = (fields.get_i64(), fields.get_i64(), fields.get_u64());
        let (size, max_timestamp, identity_checksum) =
            (fields.get_u32(), fields.get_i64(), fields.get_u32());
        let is_valid = fields.get_u32()
            == crc32c::crc32c_append(self.owner, &entry[..ENTRY_LEN - 4])
            && (base, position) == (self.next, self.position)
            && (base + 1..=segment.end).contains(&next)
            && (HEADER_LEN as u64..=segment.size - position).contains(&size.into());
        if !is_valid {
            return Err(self.bad_entry());
        }
        self.buffer.resize(size as usize, 0);
        self.batches.fill(&mut self.buffer)?;
        (self.next, self.position, self.entry) = (next, position + u64::from(size), self.entry + 1);
        let header = parse_bare_header(&self.buffer).ok().filter(|header| {
            (header.base_offset, header.next_offset(), header.size) == (base, next, size as usize)
                && self.log.identity_checksum(header) == identity_checksum
        });
        Ok(Some(StoredBatch {
            base,
            next,
            size,
            max_timestamp,
            header,
            is_whole: header.is_some() && crc_holds(&self.buffer, size as usize),
        }))
    }

    /// The bytes of the batch that [`SegmentReader::next_batch`] has returned last.
    pub fn bytes(&self) -> &[u8] {
        &self.buffer
    }

    fn bad_entry(&self) -> ReadError {
        ReadError::IndexDamaged {
            path: self.index.name.clone(),
            offset: self.next,
        }
    }
}

/// The files of a segment that the manifest does not list.
#[derive(Debug)]
pub struct Unlisted {
    pub name: SegmentName,
    /// Their paths, relative to the data directory.
    pub files: Vec<String>,
    /// Whether the log start has passed its records, or the journal has them too.
    pub is_redundant: bool,
}

impl Unlisted {
    /// Finds the unlisted segments among the `files` of the log's directory.
    pub fn find(
        root: &Path,
        log: &Log,
        files: &[(String, u64)],
    ) -> Result<Vec<Unlisted>, ReadError> {
        let segments = log.segments();
        let first = segments.first().map_or(log.tail_start(), |it| it.base);
        let mut found = BTreeMap::new();
        for (file, size) in files {
            let is_listed = |base| segments.binary_search_by_key(&base, |it| it.base).is_ok();
            let name = SegmentName::of_file(file).filter(|it| it.cleaning == 0);
            let Some(name) = name.filter(|it| !is_listed(it.base)) else {
                continue;
            };
            let path = format!("{}/{file}", log.dir);
            let is_redundant = match log.tail_from(name.base) {
                Some(tail) if file.ends_with(".log") => {
                    let batches = tail.iter().map(|it| &it.1[..]);
                    is_copy(Input::open(root, path.clone(), *size)?, *size, batches)?
                }
                Some(_) => true,
                None => name.base < first,
            };
            let unlisted = found.entry(name).or_insert(Unlisted {
                name,
                files: Vec::new(),
                is_redundant,
            });
            unlisted.is_redundant &= is_redundant;
            unlisted.files.push(path);
        }
        Ok(found.into_values().collect())
    }
}

/// Whether the file holds only a prefix of these batches. A power cut may have left zeroes in it.
fn is_copy<'a>(
    mut file: Input,
    mut size: u64,
    batches: impl Iterator<Item = &'a [u8]>,
) -> Result<bool, ReadError> {
    for batch in batches {
        let mut found = vec![0; size.min(batch.len() as u64) as usize];
        file.fill(&mut found)?;
        size -= found.len() as u64;
        if found.iter().zip(batch).any(|(a, b)| a != b && *a != 0) {
            return Ok(false);
        }
    }
    Ok(size == 0)
}
