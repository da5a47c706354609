//! Directed links between brokers, separate for control and bulk data. Only a fault reorders a link's datagrams.

use std::collections::{BTreeMap, VecDeque};

use seedlog_core::contract::peer::{Datagram, PeerMessage};

use crate::cluster::scenario::plan::Kind;
use crate::draws::Draws;

/// The number of recent datagrams per producer from which `echo-transactions` picks one to repeat.
const ECHOED_MAX: usize = 8;

/// Returns the first producer id in a datagram about transactions.
fn producer_of(datagram: &Datagram) -> Option<i64> {
    match &datagram.message {
        PeerMessage::Enlist(it) => Some(it.producer_id),
        PeerMessage::Enlisted(it) => Some(it.producer_id),
        PeerMessage::Markers(it) | PeerMessage::Marked(it) => Some(it.markers.first()?.producer_id),
        _ => None,
    }
}

/// A fault of the links between two sets of brokers, each a bit mask.
#[derive(Clone, Copy, Debug)]
pub struct LinkFault {
    pub kind: Kind,
    pub near: u8,
    pub far: u8,
    /// The percentage of datagrams affected, for the kinds of faults that do not affect all.
    pub percent: u64,
    pub until_us: u64,
}

impl LinkFault {
    fn reaches(&self, datagram: &Datagram) -> bool {
        let from = 1 << datagram.from.node.0;
        let to = 1 << datagram.to.node.0;
        let leaves = self.near & from != 0 && self.far & to != 0;
        let comes = self.far & from != 0 && self.near & to != 0;
        let is_log = matches!(datagram.message, PeerMessage::Pulled(_));
        match self.kind {
            Kind::Mute | Kind::CutOneWay | Kind::HoldSent => leaves,
            Kind::Deafen => comes,
            Kind::HoldMetadata => comes && is_log && !datagram.is_bulk(),
            Kind::CutBulk => (leaves || comes) && datagram.is_bulk(),
            Kind::CutControl => (leaves || comes) && !datagram.is_bulk(),
            Kind::EchoTransactions | Kind::DelayTransactions => {
                (leaves || comes) && datagram.is_of_transactions()
            }
            Kind::DelayGrants => leaves && matches!(datagram.message, PeerMessage::Enlisted(_)),
            Kind::DelaySaves => {
                (leaves || comes) && matches!(datagram.message, PeerMessage::Queues(_))
            }
            _ => leaves || comes,
        }
    }
}

/// All links of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Links {
    pub faults: Vec<LinkFault>,
    /// The transfer time for each byte of a topic's batches. Only the story tests set it.
    pub us_per_byte: u64,
    /// The arrival time of the last datagram on each link.
    last_us: BTreeMap<u64, u64>,
    /// The latest datagrams that `echo-transactions` may repeat, by producer id.
    echoed: BTreeMap<i64, VecDeque<Datagram>>,
}

impl Links {
    /// Returns the arrival times of a datagram that is sent now: none if it is lost, several if it is duplicated.
    pub fn arrivals(
        &mut self,
        datagram: &Datagram,
        now_us: u64,
        latency_us: u64,
        draws: &mut Draws,
    ) -> Vec<u64> {
        let from = datagram.from.node.0 as u64;
        let to = datagram.to.node.0 as u64;
        let link = from << 16 | to << 8 | u64::from(datagram.is_bulk());
        let mut draw = draws.of("datagram", link);
        let latency_us = if from == to { 50 } else { latency_us };
        let last_us = self.last_us.entry(link).or_default();
        *last_us = (now_us + draw.between(latency_us / 10, latency_us)).max(*last_us);
        if let (PeerMessage::Pulled(pulled), true) = (&datagram.message, datagram.is_bulk()) {
            let batches = pulled.continuations.iter().flat_map(|it| &it.batches);
            *last_us += batches.map(|it| it.len() as u64).sum::<u64>() * self.us_per_byte;
        }
        let mut times = vec![*last_us];
        self.faults.retain(|it| it.until_us > now_us);
        for trouble in self.faults.iter().filter(|it| it.reaches(datagram)) {
            let is_hit = draw.chance(trouble.percent, 100);
            match trouble.kind {
                Kind::Lose | Kind::Duplicate | Kind::Reorder | Kind::Echo if !is_hit => {}
                Kind::EchoTransactions => {}
                Kind::DelayTransactions => times[0] += draw.below(2) * draw.below(400_000),
                Kind::DelayGrants => times[0] += draw.between(250_000, 500_000),
                Kind::DelaySaves => {
                    times[0] += draw.below(2) * draw.below(400_000);
                    times.extend(draw.chance(1, 2).then(|| times[0] + draw.below(2_000_000)));
                }
                Kind::Duplicate => times.push(times[0] + draw.below(30_000)),
                Kind::Reorder => times[0] += draw.below(150_000),
                Kind::Echo => times.push(times[0] + draw.between(100_000, 6_000_000)),
                Kind::HoldSent | Kind::HoldMetadata => times[0] = times[0].max(trouble.until_us),
                _ => return Vec::new(),
            }
        }
        times
    }

    /// Picks a recent datagram about the same producer as `datagram` to deliver again. Returns it and its arrival time.
    ///
    /// A repeat does harm only in the few milliseconds in which another transaction is at the same step.
    pub fn echo(
        &mut self,
        datagram: &Datagram,
        now_us: u64,
        draws: &mut Draws,
    ) -> Option<(Datagram, u64)> {
        let mut faults = self.faults.iter().filter(|it| it.until_us > now_us);
        faults.find(|it| it.kind == Kind::EchoTransactions && it.reaches(datagram))?;
        let latest = self.echoed.entry(producer_of(datagram)?).or_default();
        if latest.len() == ECHOED_MAX {
            latest.pop_front();
        }
        latest.push_back(datagram.clone());
        let mut draw = draws.of("echo", 0);
        let earlier = &latest[draw.below(latest.len() as u64) as usize];
        let most_us = draw.pick(&[1_000, 10_000, 100_000]);
        Some((earlier.clone(), now_us + draw.below(most_us)))
    }
}
