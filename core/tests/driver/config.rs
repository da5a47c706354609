//! The config of a test broker, and the planted bug that it runs with.

use std::cell::Cell;

use seedlog_core::config::Config;
use seedlog_core::ids::{NodeId, ShardId, Uuid};
use seedlog_core::limits::Limits;
use seedlog_core::planted::{Bug, Knobs};

thread_local! {
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Runs `test` without a bug, where it must pass, and with `bug` in its brokers, where it must fail.
pub fn assert_finds(bug: Bug, test: fn()) {
    test();
    PLANTED.set(Some(bug));
    let outcome = std::panic::catch_unwind(test);
    PLANTED.set(None);
    assert!(outcome.is_err(), "the test passes with {bug:?} planted");
}

/// The config of one shard of a sole voter with `shards` shards.
pub fn config(shard: u16, shards: u16) -> Config {
    Config {
        node: NodeId(0),
        cluster_id: Uuid([1; 16]),
        directory_id: Uuid([2; 16]),
        shard: ShardId(shard),
        shards,
        running: shards,
        advertised: None,
        auto_create_topics: true,
        default_partitions: 1,
        settings: seedlog_core::config::Settings::DEFAULT,
        data_dir: "/data".into(),
        limits: Limits::DEFAULT,
        voters: Vec::new(),
        peer_address: String::new(),
        rack: None,
        is_broker: true,
        journal_initial_bytes: 1 << 20,
        journal_max_bytes: 4 << 20,
        knobs: PLANTED.get().map(Knobs::with).unwrap_or_default(),
    }
}
