//! The requests that allow a coordinator to delete a group's offsets, or to replace a static member.

use std::collections::BTreeMap;

use seedlog_core::api::Request;
use seedlog_core::ids::{CallId, ConnId};

/// A node and its incarnation.
pub type Process = (usize, u64);

/// An OffsetDelete or a DeleteGroups. It takes effect at most once, and only in the process that has received it.
#[derive(Clone, Debug)]
struct Deletion {
    call: (ConnId, CallId),
    process: Process,
    group: String,
    /// The topics' names and the partitions' indexes; `None` for all.
    keys: Option<Vec<(String, i32)>>,
    /// The batches below this offset were written before the request came, even if they commit later.
    log_end: i64,
    /// The base offset of the batch that the deletion has explained.
    used_at: Option<i64>,
}

#[derive(Clone, Debug, Default)]
pub struct GroupRequests {
    /// The deletions without a definite response, oldest first.
    deletions: Vec<Deletion>,
    /// The member id of each JoinGroup of a static member, by group, instance id and process.
    joins: BTreeMap<(String, String, Process), Vec<String>>,
}

/// Returns the group, the instance id and the member id of a request that may take a static member's place, or end it.
pub fn claim_in(request: &Request) -> Option<(&String, &String, &String)> {
    Some(match request {
        Request::JoinGroup(it) => (&it.group_id, it.group_instance_id.as_ref()?, &it.member_id),
        Request::ConsumerGroupHeartbeat(it) if it.member_epoch <= 0 => {
            (&it.group_id, it.instance_id.as_ref()?, &it.member_id)
        }
        Request::LeaveGroup(it) => {
            let member = it.members.first()?;
            (
                &it.group_id,
                member.group_instance_id.as_ref()?,
                &member.member_id,
            )
        }
        _ => return None,
    })
}

impl GroupRequests {
    /// `log_end` returns the end of a group's log in this process.
    pub fn note_request(
        &mut self,
        call: (ConnId, CallId),
        process: Process,
        request: &Request,
        log_end: impl FnOnce(&str) -> i64,
    ) {
        let (group, keys) = match request {
            Request::OffsetDelete(it) => {
                let keys = it.topics.iter().flat_map(|topic| {
                    topic
                        .partitions
                        .iter()
                        .map(|it| (topic.name.clone(), it.index))
                });
                (Some(&it.group_id), Some(keys.collect()))
            }
            Request::DeleteGroups(it) => (it.groups.first(), None),
            _ => (None, None),
        };
        self.deletions.extend(group.map(|group| Deletion {
            call,
            process,
            group: group.clone(),
            keys,
            log_end: log_end(group),
            used_at: None,
        }));
        if let (Request::JoinGroup(_), Some((group, instance, member))) =
            (request, claim_in(request))
        {
            let joins = self
                .joins
                .entry((group.clone(), instance.clone(), process))
                .or_default();
            joins.push(member.clone());
        }
    }

    /// Records that a request has a definite response.
    pub fn note_outcome(&mut self, call: (ConnId, CallId)) {
        self.deletions.retain(|it| it.call != call);
    }

    /// Whether a request explains that this process has deleted an offset in the batch at `base`. `is_emptied` says
    /// that the batch has left the group without offsets.
    pub fn explains_deletion(
        &mut self,
        process: Process,
        base: i64,
        group: &str,
        (topic, index): (&str, i32),
        is_emptied: bool,
    ) -> bool {
        let names = |it: &&mut Deletion| {
            let has_key = |keys: &Vec<(String, i32)>| {
                keys.iter().any(|it| (&it.0[..], it.1) == (topic, index))
            };
            (it.process, &it.group[..]) == (process, group) && it.keys.as_ref().is_none_or(has_key)
        };
        let unused = self
            .deletions
            .iter_mut()
            .filter(names)
            .filter(|it| it.log_end <= base && it.used_at.is_none_or(|it| it == base));
        // An older request without a response may take effect later, while the newest is about to get its own.
        let chosen =
            unused.max_by_key(|it| (it.used_at.is_some(), it.keys.is_none() == is_emptied));
        chosen.map(|it| it.used_at = Some(base)).is_some()
    }

    /// Whether this process has received a JoinGroup by which another member takes the place of a static one. The classic
    /// protocol allows that at any time, and stores it only later.
    pub fn has_rival(&self, process: Process, group: &str, instance: &str, member: &str) -> bool {
        let joins = self.joins.get(&(group.into(), instance.into(), process));
        joins.is_some_and(|all| all.iter().any(|it| it != member))
    }
}
