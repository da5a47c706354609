//! A campaign's hash file, with one line for each seed that has run. A campaign resumes from this file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use seedlog_sim::cluster::{Findings, Options};

use crate::cli::which::Shape;

/// Formats the line of one seed: the seed, its hash and its verdict.
pub fn line(seed: u64, found: &Findings) -> String {
    let verdict = found.rule().unwrap_or("holds");
    format!("{seed} {:016x} {verdict}\n", found.hash)
}

/// Returns the complete lines of a hash file, by seed.
pub fn by_seed(text: &str) -> BTreeMap<u64, String> {
    let lines = text.split_inclusive('\n').filter(|it| it.ends_with('\n'));
    let with_seed = |line: &str| Some((line.split(' ').next()?.parse().ok()?, line.into()));
    lines.filter_map(with_seed).collect()
}

pub struct Hashes {
    file: File,
    /// The lines that the file had when it was opened, by seed.
    before: BTreeMap<u64, String>,
}

impl Hashes {
    /// Opens or creates the file. Fails if its first line names another build or other options.
    pub fn open(path: &Path, shape: Shape, options: Options) -> io::Result<Hashes> {
        let build = crc32c::crc32c(&fs::read(std::env::current_exe()?)?);
        let world = if shape == Shape::Alone { " alone" } else { "" };
        let header = format!("# build {build:08x} {options:?}{world}\n");
        let mut file = File::options().append(true).create(true).open(path)?;
        let text = fs::read_to_string(path)?;
        if text.is_empty() {
            file.write_all(header.as_bytes())?;
        } else if !text.starts_with(&header) {
            return Err(io::Error::other(
                "it is of another build, or of other options",
            ));
        } else {
            // A campaign that was killed may have left half a line.
            file.set_len(text.rfind('\n').map_or(0, |at| at as u64 + 1))?;
        }
        let before = by_seed(&text);
        Ok(Hashes { file, before })
    }

    pub fn first_seed(&self) -> Option<u64> {
        self.before.keys().next().copied()
    }

    pub fn has_held(&self, seed: u64) -> bool {
        self.before
            .get(&seed)
            .is_some_and(|it| it.ends_with(" holds\n"))
    }

    pub fn append(&self, line: &str) -> io::Result<()> {
        (&self.file).write_all(line.as_bytes())
    }
}
