//! The story commands that list, damage, save and restore the broker's files.

use bytes::BytesMut;
use seedlog_core::format::batch_index::{BatchEntry, Owner};
use seedlog_core::log::SegmentName;

use super::Broker;

impl Broker {
    /// Runs a story's command that acts on the disk.
    pub(super) fn disk_verb(
        &mut self,
        verb: &str,
        rest: &[&str],
        at: Option<String>,
        label: Option<String>,
    ) -> Vec<String> {
        match verb {
            "rot" => self.rot(rest[0], at),
            "bad-sector" => {
                let at = at.expect("at=").parse().expect("number");
                self.disk.bad = Some((rest[0].to_string(), at));
                Vec::new()
            }
            "break" => {
                self.disk.broken = Some(rest[0].to_string());
                Vec::new()
            }
            "mend" => {
                self.disk.broken = None;
                Vec::new()
            }
            "keep" => {
                let mut files = self.disk.files.clone();
                files.retain(|path, _| path.contains(rest[0]));
                assert!(!files.is_empty(), "no file of that name");
                self.kept.insert(label.expect("as="), files);
                Vec::new()
            }
            "put-back" => {
                let files = self.kept[rest[0]].clone();
                self.disk.files.extend(files.clone());
                self.disk.durable.extend(files);
                Vec::new()
            }
            "stray" => {
                let path = self.stray(rest[0], rest[1]);
                self.disk.files.insert(path.clone(), b"begun".to_vec());
                self.disk.durable.insert(path, b"begun".to_vec());
                Vec::new()
            }
            "begun" => {
                let holes = rest[2..].contains(&"holes");
                self.begun(rest[0], rest[1].parse().expect("an offset"), holes);
                Vec::new()
            }
            "lose" => {
                self.disk.files.retain(|path, _| !path.contains(rest[0]));
                Vec::new()
            }
            "stick" => {
                self.disk.stuck = Some(rest[0].to_string());
                Vec::new()
            }
            "unstick" => {
                self.disk.stuck = None;
                Vec::new()
            }
            _ => panic!("unknown verb '{verb}'"),
        }
    }

    /// Returns the path of a file in a partition's directory, or in the journal directory.
    fn stray(&self, folder: &str, name: &str) -> String {
        let mut replicas = self.replicas();
        let replica = replicas.find(|replica| replica.log().dir().contains(folder));
        let dir = replica.map_or(folder, |replica| replica.log().dir());
        format!("{dir}/{name}")
    }

    /// Creates the files that a crash during a write-behind from offset `base` leaves. With `holes`, a power cut has
    /// also lost parts of them.
    fn begun(&mut self, folder: &str, base: i64, holes: bool) {
        let mut replicas = self.replicas();
        let replica = replicas.find(|replica| replica.log().dir().contains(folder));
        let replica = replica.expect("a partition");
        let mut log = Vec::new();
        let mut rows = BytesMut::new();
        for batch in replica
            .log()
            .tail()
            .iter()
            .filter(|batch| batch.row.base >= base)
        {
            let position = log.len() as u64;
            let owner = Owner::of(replica.log().cluster(), replica.log().id());
            let row = BatchEntry {
                position,
                ..batch.row
            };
            row.encode(owner, &mut rows);
            log.extend(batch.pieces.concat());
        }
        let mut files = [
            (replica.log().segment_path(SegmentName::at(base)), log),
            (
                replica.log().index_path(SegmentName::at(base)),
                rows.to_vec(),
            ),
        ];
        drop(replicas);
        for (path, bytes) in &mut files {
            assert!(bytes.len() > 20, "the tail holds something");
            bytes.truncate(bytes.len() - 5);
            if holes {
                bytes[7..15].fill(0);
            }
            self.disk.files.insert(path.to_string(), bytes.clone());
            self.disk.durable.insert(path.to_string(), bytes.clone());
        }
    }

    fn rot(&mut self, name: &str, at: Option<String>) -> Vec<String> {
        let offset: usize = at.expect("at=").parse().expect("number");
        let mut files = self.disk.files.iter_mut();
        let file = files.find(|(path, _)| path.contains(name));
        file.expect("a file of that name").1[offset] ^= 0xff;
        Vec::new()
    }

    pub(super) fn files(&self) -> Vec<String> {
        let kept = self
            .disk
            .files
            .iter()
            .filter(|(path, _)| path.ends_with(".log"));
        kept.map(|(path, bytes)| {
            let name = path.rsplit('/').next().unwrap_or_default();
            format!("{name} {} bytes", bytes.len())
        })
        .collect()
    }

    /// Returns the names of all files in a partition's directory, or in the journal directory.
    pub(super) fn files_in(&self, folder: &str) -> Vec<String> {
        let within = self.stray(folder, "");
        let paths = self.disk.files.keys();
        let names = paths.filter_map(|path| path.strip_prefix(&within));
        names.map(str::to_string).collect()
    }
}
