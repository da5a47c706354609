//! White-box rules over time: what a replica's marks may do (the rule `P2`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use seedlog_core::batch::Compression;
use seedlog_core::ids::{PartitionId, ShardId};
use seedlog_core::metadata::TopicConfig;
use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;

use super::paths::part_of;
use crate::legacy::check::part::Part;
use crate::legacy::plan::Topic;

/// How long it is remembered when a watermark moved, microseconds: no Fetch waits for longer.
const REMEMBERED_US: u64 = 3_000_000;

/// A replica's marks as last seen.
#[derive(Clone, Debug)]
struct Marks {
    start: i64,
    watermark: i64,
    /// What clients know it as.
    part: Option<Part>,
    /// It was removed.
    gone: bool,
    /// Where it was seen.
    shard: ShardId,
    /// When the watermark moved last, and where to.
    moves: Moves,
    /// The same for the last stable offset.
    stable_moves: Moves,
}

/// When an offset of a log has moved, and where to.
type Moves = VecDeque<(u64, i64)>;

fn note_move(moves: &mut Moves, now_us: u64, offset: i64) {
    if moves.back().is_none_or(|(_, last)| *last != offset) {
        moves.push_back((now_us, offset));
        while moves
            .get(1)
            .is_some_and(|(at, _)| at + REMEMBERED_US < now_us)
        {
            moves.pop_front();
        }
    }
}

/// When it first was beyond `offset`, from this time on.
fn passed(moves: &Moves, offset: i64, from_us: u64) -> Option<u64> {
    let then = moves.iter().rev().find(|(at, _)| *at <= from_us);
    if then.is_some_and(|(_, end)| *end > offset) {
        return Some(from_us);
    }
    let mut later = moves.iter().filter(|(at, _)| *at > from_us);
    later.find(|(_, end)| *end > offset).map(|(at, _)| *at)
}

impl Marks {
    fn new(part: Option<Part>, shard: ShardId) -> Marks {
        Marks {
            start: 0,
            watermark: 0,
            part,
            gone: false,
            shard,
            moves: Moves::new(),
            stable_moves: Moves::new(),
        }
    }

    fn note_watermark(&mut self, now_us: u64, watermark: i64) {
        note_move(&mut self.moves, now_us, watermark);
    }

    /// See [`Monitor::visible`].
    fn visible(&self, offset: i64, from_us: u64) -> Option<u64> {
        passed(&self.moves, offset, from_us)
    }
}

/// Ghost state: the marks last seen of every partition, across lives of the broker.
#[derive(Clone, Debug, Default)]
pub struct Monitor {
    marks: BTreeMap<PartitionId, Marks>,
    /// What each shard's partitions were when it was last looked at: start and watermark.
    looked: BTreeMap<ShardId, Vec<(PartitionId, [i64; 2])>>,
    /// Partitions of each shard in this life, by number.
    hosted: BTreeMap<ShardId, usize>,
    /// When the last partition of each name was removed.
    removed: BTreeMap<Part, u64>,
    /// What the configs of the plan's topics are, read from the plan and not from the broker.
    configs: Vec<TopicConfig>,
}

/// The configs that a topic of the plan must have. What the judge goes by is set here, field by field, with the
/// defaults of Kafka's `LogConfig`: the broker may not understand what it is told, nor know
/// what nobody tells it.
fn config_of(topic: &Topic) -> TopicConfig {
    const WEEK_MS: i64 = 7 * 24 * 3_600_000;
    let mut config = TopicConfig {
        min_isr: 1,
        retention_ms: WEEK_MS,
        retention_bytes: -1,
        keeps_all: false,
        compacts: false,
        tombstone_ms: 86_400_000,
        min_lag_ms: 0,
        max_lag_ms: i64::MAX,
        dirty_millionths: 500_000,
        compression: Compression {
            codec: None,
            gzip_level: -1,
            zstd_level: 3,
        },
        segment_bytes: 1 << 30,
        internal_segment: topic.config("internal.segment.bytes").is_some(),
        segment_ms: WEEK_MS,
        max_message_bytes: 1_048_588,
        log_append_time: topic.is_stamped(),
        before_max_ms: i64::MAX,
        after_max_ms: 3_600_000,
    };
    let numbers = [
        ("max.message.bytes", &mut config.max_message_bytes),
        ("retention.ms", &mut config.retention_ms),
        ("retention.bytes", &mut config.retention_bytes),
        ("segment.ms", &mut config.segment_ms),
        ("internal.segment.bytes", &mut config.segment_bytes),
    ];
    for (name, field) in numbers {
        *field = topic.config(name).unwrap_or(*field);
    }
    config
}

impl Monitor {
    /// Of a world with these topics.
    pub fn new(topics: &[Topic]) -> Monitor {
        Monitor {
            configs: topics.iter().map(config_of).collect(),
            ..Monitor::default()
        }
    }

    /// What is wrong with the config of a replica of the plan's topics.
    fn misconfigured(&self, replica: &Replica) -> Option<String> {
        let (topic, _) = part_of(replica.log().dir())?;
        let wanted = self.configs.get(topic)?;
        let config = replica.log().config();
        (config != wanted).then(|| format!("{}: {config:?}, not {wanted:?}", replica.log().dir()))
    }

    /// Look at a shard after its turn. The log start and the high watermark of a topic id never go
    /// back, not over a restart either: consumers were told them.
    pub fn look(
        &mut self,
        now_us: u64,
        at: ShardId,
        shard: &Shard,
    ) -> Option<(&'static str, String)> {
        if !shard.is_ready() {
            return None;
        }
        let ends = |it: &Replica| (it.log().id(), [it.log().start(), it.high_watermark()]);
        let same = |before: &Vec<_>| shard.replicas().map(ends).eq(before.iter().copied());
        if self.looked.get(&at).is_some_and(same) {
            return None;
        }
        let count = shard.replicas().count();
        if self
            .hosted
            .insert(at, count)
            .is_some_and(|before| before > count)
        {
            self.note_removed(now_us, at, shard);
        }
        let mut looked = self.looked.remove(&at).unwrap_or_default();
        looked.truncate(count);
        for (place, replica) in shard.replicas().enumerate() {
            let now = ends(replica);
            let mut new = !self.marks.contains_key(&replica.log().id());
            match looked.get_mut(place) {
                Some(before) if *before == now => continue,
                Some(before) => *before = now,
                // Or it is seen for the first time since the broker started.
                None => (_, new) = (looked.push(now), true),
            }
            if new && let Some(text) = self.misconfigured(replica) {
                return Some(("config", text));
            }
            let marks = self
                .marks
                .entry(replica.log().id())
                .or_insert_with(|| Marks::new(part_of(replica.log().dir()), at));
            note_move(
                &mut marks.stable_moves,
                now_us,
                replica.last_stable_offset(),
            );
            if let Some(text) = self.moved(now_us, at, replica.log().id(), now.1) {
                return Some(("P2", text));
            }
        }
        self.looked.insert(at, looked);
        None
    }

    /// Something of a known partition moved: start or watermark. What is wrong with that?
    fn moved(
        &mut self,
        now_us: u64,
        at: ShardId,
        id: PartitionId,
        [start, watermark]: [i64; 2],
    ) -> Option<String> {
        let marks = self.marks.get_mut(&id)?;
        marks.note_watermark(now_us, watermark);
        marks.shard = at;
        let (old_start, old_mark) = (marks.start, marks.watermark);
        (marks.start, marks.watermark) = (start, watermark);
        let wrong = start < old_start || watermark < old_mark || start > watermark;
        wrong.then(|| {
            format!("{id:?}: start {old_start} -> {start}, watermark {old_mark} -> {watermark}")
        })
    }

    fn note_removed(&mut self, now_us: u64, at: ShardId, shard: &Shard) {
        let here: BTreeSet<PartitionId> =
            shard.replicas().map(|replica| replica.log().id()).collect();
        let hosted = self.marks.iter_mut().filter(|(_, marks)| marks.shard == at);
        for (_, marks) in hosted.filter(|(id, marks)| !marks.gone && !here.contains(id)) {
            marks.gone = true;
            self.removed.extend(marks.part.map(|part| (part, now_us)));
        }
    }

    /// The broker is gone: what its shards host is seen anew.
    pub fn forget_hosts(&mut self) {
        self.hosted.clear();
        self.looked.clear();
    }

    /// A broker starts, so its partitions are seen anew.
    pub fn begins(&mut self) {
        self.looked.clear();
    }

    /// When the last partition of this name was removed.
    pub fn removed(&self, part: Part) -> Option<u64> {
        self.removed.get(&part).copied()
    }

    /// What clients know this partition as.
    pub fn part(&self, id: PartitionId) -> Option<Part> {
        self.marks.get(&id)?.part
    }

    /// When the record at this offset first was below the high watermark, from this time on.
    pub fn visible(&self, id: PartitionId, offset: i64, from_us: u64) -> Option<u64> {
        self.marks.get(&id)?.visible(offset, from_us)
    }

    /// When a fetch with this isolation level could first read the record at this offset, from this time on.
    pub fn readable(
        &self,
        isolation: i8,
        (id, offset): (PartitionId, i64),
        from_us: u64,
    ) -> Option<u64> {
        let visible = self.visible(id, offset, from_us)?;
        match isolation {
            0 => Some(visible),
            _ => passed(&self.marks.get(&id)?.stable_moves, offset, visible),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_visible_from_when_the_watermark_passed_it() {
        let mut marks = Marks::new(None, ShardId(0));
        for (at, watermark) in [(10, 0), (20, 3), (25, 3), (30, 1), (40, 9)] {
            marks.note_watermark(at, watermark);
        }
        for (offset, from, seen) in [
            (0, 5, Some(20)),
            (0, 22, Some(22)),
            (2, 22, Some(22)),
            (2, 35, Some(40)),
            (8, 5, Some(40)),
            (9, 5, None),
        ] {
            assert_eq!(marks.visible(offset, from), seen, "{offset} from {from}");
        }
        marks.note_watermark(40 + REMEMBERED_US + 1, 10);
        assert_eq!(marks.moves.front(), Some(&(40, 9)));
    }
}
