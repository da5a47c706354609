//! Logs a group that falls behind, whether or not anything scrapes the broker.
//!
//! A busy group always has some lag. So a group counts as behind only if it has not yet committed what its partitions
//! held one interval ago.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::{io, thread};

use seedlog_base::logging::line::{Line, shortened};
use seedlog_base::logging::rate_limit::RateLimited;
use seedlog_client::groups::LARGE_LAG;
use seedlog_core::ids::NodeId;
use tracing::Level;

use crate::Handle;
use crate::metrics::groups::{GroupReport, collect};

/// The most lines of one check.
const LINES_MAX: u32 = 100;

#[derive(Clone, Copy, Debug)]
struct Mark {
    /// The sum of the high watermarks of the group's partitions.
    end: i64,
    is_behind: bool,
}

#[derive(Debug, Default)]
struct LagWatch(BTreeMap<String, Mark>);

impl LagWatch {
    /// The lines for the groups that have fallen behind or caught up since the last check.
    fn check(&mut self, groups: Vec<GroupReport>, interval: Duration) -> Vec<Line> {
        let (before, mut lines) = (std::mem::take(&mut self.0), Vec::new());
        for group in groups {
            let (last, committed) = (before.get(&group.id).copied(), group.committed());
            let Some(lag) = group.lag() else {
                self.0.extend(last.map(|it| (group.id, it)));
                continue;
            };
            let is_behind = lag >= LARGE_LAG && last.is_some_and(|it| committed < it.end);
            let id = shortened(&group.id);
            let line = match (last.is_some_and(|it| it.is_behind), is_behind) {
                (false, true) => {
                    let text = format!(
                        "group {id} lags by {lag} records, and by more than {} s",
                        interval.as_secs()
                    );
                    Some(Line::event(Level::WARN, "group_lagging", text))
                }
                (true, false) => Some(Line::event(
                    Level::INFO,
                    "group_caught_up",
                    format!("group {id} has caught up"),
                )),
                _ => None,
            };
            lines.extend(line.map(|it| {
                it.with("group", id)
                    .with("lag", lag)
                    .with("members", group.members)
            }));
            self.0.insert(
                group.id,
                Mark {
                    end: committed.saturating_add(lag),
                    is_behind,
                },
            );
        }
        lines
    }
}

/// Checks the groups that this broker coordinates at this interval, until the process ends. Zero checks nothing.
pub fn start(handle: Arc<Handle>, interval: Duration, label: Option<NodeId>) -> io::Result<()> {
    if interval.is_zero() {
        return Ok(());
    }
    let (mut watch, mut limit) = (LagWatch::default(), RateLimited::new(LINES_MAX, interval));
    let run = move || loop {
        thread::sleep(interval);
        let may_ask = handle.status.serves.load(Relaxed) && handle.status.cluster.has_controller();
        let shard = handle.shards.borrow().first().filter(|_| may_ask).cloned();
        let _turn = handle.groups_turn.blocking_lock();
        if let Some(groups) = shard.and_then(|it| collect(&it).ok()) {
            for line in watch.check(groups, interval) {
                limit.log_line(line.of(label));
            }
        }
    };
    thread::Builder::new()
        .name("lag".into())
        .spawn(run)
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::groups::Commit;

    #[test]
    fn only_a_group_that_is_a_whole_interval_behind_is_logged_and_only_once() {
        let mut watch = LagWatch::default();
        let mut check = |offset, end| {
            let commits = vec![Commit {
                partition: ("t".into(), 0),
                offset,
                end,
            }];
            let group = GroupReport {
                id: "g".into(),
                commits,
                ..Default::default()
            };
            let lines = watch.check(vec![group], Duration::from_secs(60));
            String::from_iter(lines.into_iter().map(|it| it.message))
        };
        assert_eq!(check(0, Some(50_000)), "");
        assert_eq!(check(950_000, Some(1_000_000)), "");
        assert_eq!(
            check(960_000, Some(2_000_000)),
            "group g lags by 1040000 records, and by more than 60 s"
        );
        assert_eq!(check(960_000, None), "");
        assert_eq!(check(960_000, Some(2_000_000)), "");
        assert_eq!(check(1_999_000, Some(2_000_000)), "group g has caught up");
    }
}
