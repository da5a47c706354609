//! Compares each response of a group or transaction coordinator with the states that its log had during the request.

use seedlog_core::api::*;
use seedlog_core::image::TRANSACTIONS_TOPIC;

use super::arrivals::Arrival;
use super::{groups, transactions};
use crate::cluster::check::versions::Versions;
use crate::cluster::clients::errors::first_error;
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::report::timeline::calls::exchange;
use crate::cluster::world::World;

/// Whether `fits` holds for the state at the log end offset `from`, or for any later state.
fn fits_since<T: Default>(
    versions: Option<&Versions<i64, T>>,
    from: i64,
    fits: &dyn Fn(&T) -> bool,
) -> bool {
    let later = versions.map_or(&[][..], |it| it.since(from));
    let first = versions.and_then(|it| it.before(from));
    later.iter().rev().any(|(_, it)| fits(it)) || fits(first.unwrap_or(&T::default()))
}

impl World {
    /// Judges a response about the request's group, or else about its transactional id.
    pub(super) fn check_coordinator(&mut self, arrival: &Arrival, response: &Response) -> Verdict {
        let request = &arrival.request;
        let group = groups::group_of(request);
        let error = first_error(response);
        let metadata = &self.history.metadata;
        let then = self.monitor.images.get(&arrival.broker_offset);
        let (name, home) = match (group, transactions::id_of(request)) {
            (Some(group), _) => (group, metadata.offsets_partition_of(group)),
            (_, Some(id)) => (id, metadata.coordinator_of(id)),
            _ => return Ok(()),
        };
        let Some((commits, then)) = self.monitor.commits.get(&home).zip(then) else {
            return Ok(());
        };
        let fits = |from| {
            let images = [then, self.monitor.newest()];
            if groups::share_group_of(request).is_some() {
                fits_since(self.queues.groups.get(name), from, &|it| {
                    it.fits(request, response, error, images)
                })
            } else if groups::group_of(request).is_some() {
                let process = (arrival.place.node, arrival.place.life);
                let has_rival = |instance: &str, member: &str| {
                    self.groups
                        .requests
                        .has_rival(process, name, instance, member)
                };
                fits_since(self.groups.versions.get(name), from, &|it| {
                    groups::fits(it, request, response, error, images)
                        && groups::fits_instance(it, request, error, &has_rival)
                })
            } else {
                fits_since(self.transactions.ledgers.versions.get(name), from, &|it| {
                    transactions::fits(it.as_ref(), request, response, error)
                })
            }
        };
        self.findings.count("coordinator-judged");
        self.findings.count_if(
            "share-coordinator-judged",
            groups::share_group_of(request).is_some(),
        );
        if fits(commits.end_before(arrival.since_us)) {
            return Ok(());
        }
        let own = commits.offsets.get(&arrival.place.node);
        let own = own.and_then(|it| it.before(arrival.since_us));
        let is_stable = matches!(request, Request::OffsetFetch(it) if it.require_stable)
            && then.named(TRANSACTIONS_TOPIC).is_some();
        let is_stale = !is_stable
            && metadata.may_be_deposed(home, arrival.node(), arrival.since_us)
            && fits(own.map_or(0, |it| it.watermark));
        require!(
            self.findings.excuses(Excuse::FormerLeader, is_stale),
            "uncommitted-state",
            "{home:?} has committed no state of {name} in which {}",
            exchange(request, response)
        );
        Ok(())
    }
}
