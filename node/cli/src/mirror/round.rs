//! A round reads the source's log starts, then its groups' offsets, and then its high watermarks. It applies the starts
//! and the offsets once all copies have reached those watermarks.
//!
//! After a failover an application may thus repeat work, but no output is missing for input that counts as done.

use std::collections::BTreeMap;

use seedlog_client::clock::now_ms;
use seedlog_client::error::{ClientError, check_response};
use seedlog_client::topics::delete_records_requests;
use seedlog_core::ids::Uuid;
use seedlog_net::consumer::{EARLIEST, Isolation, LATEST, Offsets};
use seedlog_net::mirror::MirroredTopic;

use super::cluster::{Cluster, TIMEOUT_MS};
use super::flags::Groups;
use super::groups::Listed;

pub struct Round {
    /// When it began to read, in ms since 1970.
    pub began_ms: i64,
    /// The id of each topic's copy.
    pub topics: BTreeMap<String, Uuid>,
    starts: Offsets,
    pub listed: Listed,
    pub watermarks: Offsets,
    /// Whether every partition has told its watermark.
    pub is_whole: bool,
}

impl Round {
    pub fn read(
        source: &mut Cluster,
        topics: &[MirroredTopic],
        groups: &Groups,
    ) -> Result<Round, ClientError> {
        let began_ms = now_ms();
        let mut ids = BTreeMap::from_iter(
            topics
                .iter()
                .map(|it| (it.source.name.clone(), it.target.id)),
        );
        let starts = source.offsets(ids.keys(), EARLIEST, Isolation::ReadUncommitted);
        let listed = Listed::read(source, groups, |it| ids.contains_key(it));
        let mut watermarks = source.offsets(ids.keys(), LATEST, Isolation::ReadUncommitted);
        // Those requests name topics, so a topic that was recreated meanwhile may have answered.
        source.refresh()?;
        for it in topics
            .iter()
            .filter(|it| source.topic_id(&it.source.name) != Some(it.source.id))
        {
            ids.remove(&it.source.name);
        }
        watermarks.retain(|it, _| ids.contains_key(&it.topic));
        Ok(Round {
            began_ms,
            is_whole: watermarks.len() == source.partitions(ids.keys()).len(),
            topics: ids,
            starts,
            listed,
            watermarks,
        })
    }

    /// Leaves out the topics that have stopped, and those whose copy is gone. `runs` takes the id of a copy.
    pub fn retain(&mut self, runs: impl Fn(Uuid) -> bool) {
        self.topics.retain(|_, id| runs(*id));
        self.watermarks
            .retain(|it, _| self.topics.contains_key(&it.topic));
    }

    pub fn is_reached(&self, ends: &Offsets) -> bool {
        self.is_whole
            && self
                .watermarks
                .iter()
                .all(|(it, watermark)| ends.get(it) >= Some(watermark))
    }

    /// Deletes the copies' records below the source's log starts. Retention counts from the copy, so it would keep them
    /// for too long, and a repartition topic of Kafka Streams for ever. Returns each topic that it has tried.
    pub fn trim(
        &self,
        target: &mut Cluster,
        ends: &Offsets,
    ) -> Vec<(String, Result<(), ClientError>)> {
        let current = target.offsets(self.topics.keys(), EARLIEST, Isolation::ReadUncommitted);
        let mut due = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (partition, start) in &self.starts {
            let start = ends.get(partition).map(|end| *start.min(end));
            if let Some(start) =
                start.filter(|it| current.get(partition).is_some_and(|now| now < it))
            {
                due.entry(&partition.topic)
                    .or_default()
                    .insert(partition.index, start);
            }
        }
        let mut trim = |name: &String, starts| {
            let Some((topic, id)) = target.topics.get(name).zip(self.topics.get(name)) else {
                return Ok(());
            };
            let requests = delete_records_requests(topic, *id, starts, TIMEOUT_MS)?;
            requests.iter().try_for_each(|(leader, request)| {
                check_response(
                    &target.call_at(*leader, request)?,
                    "cannot move its log start",
                )
            })
        };
        Vec::from_iter(
            due.iter()
                .map(|(name, starts)| ((*name).clone(), trim(name, starts))),
        )
    }
}
