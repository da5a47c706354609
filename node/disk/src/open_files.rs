//! A disk worker's cache of open files. When it is full, the least recently used file is closed.

use std::collections::BTreeMap;

use crate::handle::Handle;

/// Open files by name.
#[derive(Debug)]
pub struct OpenFiles {
    capacity: usize,
    files: BTreeMap<String, (Handle, u64)>,
    /// Names by last use.
    by_use: BTreeMap<u64, String>,
    uses: u64,
}

impl OpenFiles {
    /// Creates a cache for up to `capacity` files, but at least one.
    pub fn new(capacity: usize) -> OpenFiles {
        OpenFiles {
            capacity: capacity.max(1),
            files: BTreeMap::new(),
            by_use: BTreeMap::new(),
            uses: 0,
        }
    }

    /// Returns the file if it is open, and marks it as used.
    pub fn get(&mut self, name: &str) -> Option<&mut Handle> {
        let (file, used) = self.files.get_mut(name)?;
        let name = self.by_use.remove(used)?;
        self.uses += 1;
        *used = self.uses;
        self.by_use.insert(self.uses, name);
        Some(file)
    }

    /// Closes files until one more fits.
    pub fn evict_for_one(&mut self) {
        while self.files.len() >= self.capacity {
            let Some((_, name)) = self.by_use.pop_first() else {
                return;
            };
            self.files.remove(&name);
        }
    }

    /// Adds a newly opened file.
    pub fn keep(&mut self, name: &str, file: Handle) {
        self.remove(name);
        self.evict_for_one();
        self.uses += 1;
        self.files.insert(name.to_string(), (file, self.uses));
        self.by_use.insert(self.uses, name.to_string());
    }

    /// Closes the file, if it is open.
    pub fn remove(&mut self, name: &str) {
        if let Some((_, used)) = self.files.remove(name) {
            self.by_use.remove(&used);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_unused_for_longest_is_closed() {
        let file = || Handle::new(std::fs::File::open("/dev/null").expect("open"));
        let mut open = OpenFiles::new(3);
        for name in ["z", "a", "m"] {
            open.keep(name, file());
        }
        assert!(open.get("z").is_some());
        open.keep("b", file());
        let kept = ["a", "b", "m", "z"].map(|name| open.files.contains_key(name));
        assert_eq!(kept, [false, true, true, true]);
        open.remove("m");
        open.keep("c", file());
        open.keep("d", file());
        let kept = ["b", "c", "d", "z"].map(|name| open.files.contains_key(name));
        assert_eq!(kept, [true, true, true, false]);
        assert_eq!((open.files.len(), open.by_use.len()), (3, 3));
        open.keep("d", file());
        assert_eq!((open.files.len(), open.by_use.len()), (3, 3));
    }
}
