//! Parses a line of a story and runs it. The commands that restart the broker or print its events are here.

use seedlog_core::contract::{Input, ShardEvent};

use super::Broker;

impl Broker {
    /// Runs one line of a story, and returns the lines that it prints.
    pub fn verb(&mut self, line: &str) -> Vec<String> {
        let mut words = line.split_whitespace();
        let verb = words.next().unwrap_or_default();
        let rest: Vec<&str> = words.collect();
        let option = |name: &str| {
            rest.iter()
                .find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
                .map(str::to_string)
        };
        match verb {
            "topic" => self.create(rest[0], option("partitions"), &rest[1..]),
            "grow" => self.grow(rest[0], option("partitions")),
            "remove" => self.remove(rest[0]),
            "produce" => self.produce(&rest, option("pid"), option("seq"), option("times")),
            "fetch" => self.fetch(rest[0], option("from")),
            "offsets" => self.offsets(rest[0], option("at")),
            "trim" => self.trim(rest[0], option("to")),
            "pass" => {
                self.pass(rest[0].parse().expect("milliseconds"));
                Vec::new()
            }
            "shards" => {
                self.boot(rest[0].parse().expect("number"));
                let journals = self
                    .disk
                    .files
                    .keys()
                    .filter(|path| path.contains("shard-") && path.ends_with(".ring"));
                let journals: Vec<String> = journals.cloned().collect();
                let mut lines = self.take_event_lines();
                lines.push(journals.join(" "));
                lines
            }
            "crash" => {
                self.boot(self.wanted);
                self.take_event_lines()
            }
            "stop" => {
                let inputs = (0..self.shards.len()).map(|shard| (shard, Input::Shutdown));
                self.inputs.extend(inputs);
                self.run_until_halt();
                self.pass(100);
                self.boot(self.wanted);
                self.take_event_lines()
            }
            "power-cut" => {
                self.disk.cut_power();
                self.boot(self.wanted);
                self.take_event_lines()
            }
            "files" => match rest.first() {
                Some(folder) => self.files_in(folder),
                None => self.files(),
            },
            "folders" => {
                let folders = self
                    .disk
                    .dirs
                    .iter()
                    .filter_map(|dir| dir.strip_prefix("topics/"));
                folders
                    .map(|dir| dir.split('.').next().unwrap_or(dir).to_string())
                    .collect()
            }
            "told" => self.take_event_lines(),
            "epoch" => self.epoch(rest[0], option("asked")),
            _ => self.disk_verb(verb, &rest, option("at"), option("as")),
        }
    }

    fn take_event_lines(&mut self) -> Vec<String> {
        let events = std::mem::take(&mut self.events);
        let name = |dir: &str| dir.split('.').next().unwrap_or(dir).to_string();
        let lines = events.iter().filter_map(|(_, event)| match event {
            ShardEvent::Resharding => Some(format!("partitions move to {} shards", self.wanted)),
            ShardEvent::SetAside { dir, aside } => {
                let now = aside.now.join(" ");
                let files = aside.files;
                let bytes = aside.bytes;
                Some(format!(
                    "{}: {files} files aside, {bytes} bytes, now {now}",
                    name(dir)
                ))
            }
            ShardEvent::CannotRemove { dir } => Some(format!("{}: cannot be removed", name(dir))),
            ShardEvent::Quarantined { dir } => Some(format!("{}: is quarantined", name(dir))),
            _ => None,
        });
        self.failure().cloned().into_iter().chain(lines).collect()
    }
}
