//! Tests that a cluster of three processes repairs damaged segments, and reports damage that it cannot repair.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Output;

use crate::cluster::{logged, member, scraped};
use crate::operate::{tried, wait_for_output};
use crate::process::*;

pub const FLAGS: &str = "--cluster-id test --format-if-empty --metrics-port 0 --shards 1 --journal-max-bytes 512KiB \
                     --config log.scrubber.backoff.ms=50";

/// The segments of a broker's only partition, oldest first.
pub fn segments(data: &Path) -> Vec<PathBuf> {
    let entries = |dir: PathBuf| {
        fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| it.path())
    };
    let files = entries(data.join("topics")).flat_map(entries);
    let mut segments =
        Vec::from_iter(files.filter(|it| it.extension().is_some_and(|it| it == "log")));
    segments.sort();
    segments
}

pub fn flip(file: &Path, at: usize) {
    let byte = !fs::read(file).expect("read")[at];
    let file = fs::File::options().write(true).open(file).expect("opened");
    file.write_all_at(&[byte], at as u64).expect("written");
}

fn check(data: &Path) -> Output {
    output_of(seedlog().arg("check").arg(data))
}

/// All replicas lose the same batch, and then one gets it back.
fn damage_beyond_repair_is_reported(broker: &Broker, data_dirs: &[PathBuf; 3]) {
    let seconds = data_dirs.each_ref().map(|it| segments(it).remove(1));
    seconds.iter().for_each(|it| flip(it, 100));
    for node in 1..=3 {
        wait_for_output(
            broker,
            "cluster status",
            &format!("broker {node} cannot read offsets 3 to "),
        );
    }
    let refusal = failed(&tried(broker, "cluster reassign t --replicas 2"));
    snapbox::assert_data_eq!(
        refusal,
        snapbox::str![[r#"
seedlog: t/0 would be left without an undamaged replica: broker 2 cannot read offsets 3 to 3; nothing was changed

"#]]
    );
    flip(&seconds[2], 100);
    wait_for_output(broker, "cluster status", "1 of 1 are as they should be");
}

#[test]
fn damaged_segments_are_repaired_from_peers_and_a_lost_journal_is_refused() {
    let data = scratch_dir("repair");
    let data_dirs = [1, 2, 3].map(|id| data.join(id.to_string()));
    let command = |id: usize| member(&data_dirs[id - 1], 7900, id, FLAGS);
    let mut brokers = [1, 2, 3].map(|id| spawned(&mut command(id))).map(ready);
    client(
        &brokers[0],
        &words("topic create t --replication-factor 3 --config internal.segment.bytes=100000"),
    );
    let lines = Vec::from_iter((0..24).map(|n| format!("{n:030000}\n")));
    for line in &lines {
        client_with(&brokers[0], &words("produce t"), line.as_bytes());
    }
    // Each is damaged, the leader too, and no copy of the first segment is whole.
    let firsts = data_dirs.each_ref().map(|it| segments(it).remove(0));
    let whole = fs::read(&firsts[0]).expect("read");
    flip(&firsts[0], 100);
    flip(&firsts[1], 70_000);
    fs::remove_file(&firsts[2]).expect("removed");
    for (at, broker) in brokers.iter_mut().enumerate() {
        until(
            || firsts[at].with_extension("seal").exists().to_string(),
            |is_there| is_there == "false",
        );
        assert!(fs::read(&segments(&data_dirs[at])[0]).expect("read") == whole);
        let metrics = scraped(broker);
        assert!(
            metrics.contains("repaired_segments_total 1\n") && metrics.contains("faulty_replicas"),
            "{metrics}"
        );
        logged(&mut broker.process, "repaired from other brokers");
    }
    assert!(client(&brokers[1], &words("consume t --until-end")) == lines.concat());
    damage_beyond_repair_is_reported(&brokers[0], &data_dirs);
    drop(brokers);

    let checked = check(&data_dirs[0]);
    assert!(checked.status.success(), "{checked:?}");
    flip(&segments(&data_dirs[0])[0], 40_000);
    let checked = check(&data_dirs[0]);
    assert!(
        String::from_utf8_lossy(&checked.stdout).contains("DAMAGED 1 to 2")
            && !checked.status.success(),
        "{checked:?}"
    );
    fs::remove_file(data_dirs[0].join("journal/shard-0.ring")).expect("removed");
    assert!(failed(&check(&data_dirs[0])).contains("shard-0.ring"));
    assert!(failed(&output_of(&mut command(1))).contains("move this data directory aside"));
    fs::remove_dir_all(&data).expect("removed");
}
