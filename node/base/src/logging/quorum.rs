//! Explains elections, fencing and a missing controller from the heartbeats that this node has received.

use std::time::Duration;

use seedlog_core::contract::{PeerReport, QuorumReport};
use seedlog_core::ids::NodeId;
use seedlog_core::image::Image;
use seedlog_core::time::Instant;
use tracing::Level;

use crate::logging::line::Line;

/// How the description of an outage begins. The command line recognises it in a DescribeCluster response.
pub const NO_CONTROLLER: &str = "no controller is available";
/// The interval at which a warning repeats while its cause lasts.
pub const WARN_INTERVAL: Duration = Duration::from_secs(10);
/// A node counts as silent after this time. It is the election timeout.
const SILENT_MS: u64 = 1_000;
/// An election among reachable voters takes less than this, and is no outage.
const ELECTION_MS: u64 = 2_000;

/// The quorum as one node sees it at one time.
pub struct Heartbeats {
    pub me: NodeId,
    pub now: Instant,
    pub report: QuorumReport,
}

impl Heartbeats {
    fn peer(&self, node: NodeId) -> Option<&PeerReport> {
        self.report.peers.iter().find(|it| it.node == node)
    }

    /// Why this node does not hear another, phrased to follow that one's name. `None` if it does.
    fn silence(&self, node: NodeId) -> Option<String> {
        let Some(peer) = self.peer(node) else {
            return (node != self.me)
                .then(|| "has sent no heartbeat since this node started".into());
        };
        match peer.heard_at.map(|at| self.now.millis_since(at)) {
            None if peer.wants_fence => Some("has shut down".into()),
            None => Some("has ended, or refuses connections".into()),
            Some(ms @ SILENT_MS..) => Some(format!("has sent no heartbeat for {ms} ms")),
            Some(_) => None,
        }
    }

    /// The voters that this node does not hear.
    pub fn silent_voters(&self) -> Vec<NodeId> {
        let voters = self.report.voters.iter().copied();
        voters.filter(|it| self.silence(*it).is_some()).collect()
    }

    /// Why the controller has fenced a node, as far as this node can tell.
    pub fn why_fenced(&self, node: NodeId) -> String {
        self.silence(node).unwrap_or_else(|| match self.peer(node) {
            Some(it) if it.wants_fence && it.is_unhealthy => {
                "has asked for that, because its disk is stalled, full or damaged".into()
            }
            Some(it) if it.wants_fence => {
                "has asked for that, because it is shutting down or stalled".into()
            }
            Some(_) => "has restarted, or has lost contact with the controller".into(),
            None => "has asked for that, or has lost contact with the controller".into(),
        })
    }

    /// Why `former` is no longer the controller that it was in `epoch`.
    fn why_replaced(&self, former: NodeId, epoch: i32) -> String {
        let is_unhealthy = self
            .peer(former)
            .map_or(self.report.is_unhealthy, |it| it.is_unhealthy);
        let why = self
            .silence(former)
            .unwrap_or_else(|| match self.report.epoch {
                _ if !self.report.voters.contains(&former) => "is no longer a voter".into(),
                _ if is_unhealthy => {
                    "has resigned, because its disk is stalled, full or damaged".into()
                }
                later if later > epoch => format!("was deposed by an election for epoch {later}"),
                _ if former == self.me => {
                    "has resigned, because no majority of the voters follows it".into()
                }
                _ => "has restarted, or has resigned for lack of a majority".into(),
            });
        format!("controller {} {why}", former.0)
    }
}

/// A time without a controller.
#[derive(Debug)]
struct Outage {
    since: Instant,
    warned_at: Option<Instant>,
    /// Why the last controller was lost.
    reason: Option<String>,
}

/// Follows the controllers that one node hears.
#[derive(Debug, Default)]
pub struct QuorumLog {
    /// The last controller, and its epoch.
    last: Option<(NodeId, i32)>,
    outage: Option<Outage>,
}

impl QuorumLog {
    /// Whether the node has lost its controller, and has no new one yet.
    pub fn has_lost_controller(&self) -> bool {
        self.outage.is_some()
    }

    /// The line for a change of the controller.
    pub fn changed(&mut self, leader: Option<NodeId>, epoch: i32, seen: &Heartbeats) -> Line {
        let (outage, last) = (self.outage.take(), self.last);
        let since = outage.as_ref().map(|it| it.since);
        let reason = outage.and_then(|it| it.reason);
        let reason =
            reason.or_else(|| last.map(|(former, epoch)| seen.why_replaced(former, epoch)));
        let Some(leader) = leader else {
            let because = reason
                .as_ref()
                .map_or(String::new(), |it| format!(": {it}"));
            self.outage = Some(Outage {
                since: seen.now,
                warned_at: None,
                reason,
            });
            return Line::event(
                Level::WARN,
                "controller_lost",
                format!("no contact with a controller{because}"),
            )
            .with("former", last.map(|it| it.0.0))
            .with("epoch", epoch);
        };
        let why = match reason {
            _ if last == Some((leader, epoch)) => "this node is in contact with it again".into(),
            Some(reason) => format!("it was elected after {reason}"),
            None => "it is the first that this node hears since its start".into(),
        };
        self.last = Some((leader, epoch));
        let text = format!(
            "broker {} is the controller, in epoch {epoch}; {why}",
            leader.0
        );
        Line::event(Level::INFO, "controller_elected", text)
            .with("controller", leader.0)
            .with("epoch", epoch)
            .with("former", last.map(|it| it.0.0))
            .with("after_ms", since.map(|it| seen.now.millis_since(it)))
    }

    /// Says who is missing, unless there is a controller or an election is about to give one.
    pub fn describe_outage(&self, seen: &Heartbeats, image: &Image) -> Option<String> {
        let (voters, silent) = (&seen.report.voters, seen.silent_voters());
        let needed = voters.len() / 2 + 1;
        let is_brief = seen.now.millis_since(self.outage.as_ref()?.since) < ELECTION_MS;
        if is_brief && voters.len() - silent.len() >= needed {
            return None;
        }
        let named = |node: &NodeId| match image.members().get(node).map(|it| &it.peer_address[..]) {
            None | Some("") => format!("node {}", node.0),
            Some(address) => format!("node {} ({address})", node.0),
        };
        let heard = match Vec::from_iter(silent.iter().map(named)).join(", ") {
            names if names.is_empty() => "hears them all".into(),
            names => format!("does not hear {names}"),
        };
        let mut text = format!(
            "{NO_CONTROLLER}: an election needs {needed} of the {} voters, and node {} {heard}",
            voters.len(),
            seen.me.0
        );
        let is_new =
            |it: &&NodeId| !silent.contains(it) && seen.peer(**it).is_some_and(|it| !it.has_vote);
        for node in voters.iter().filter(is_new) {
            text += &format!(
                "; node {} cannot vote, because its data directory is new or restored",
                node.0
            );
        }
        Some(text)
    }

    /// The warning about an outage with this description, if one is due.
    pub fn warning(&mut self, seen: &Heartbeats, description: &str) -> Option<Line> {
        let outage = self.outage.as_mut()?;
        let next_at = outage
            .warned_at
            .map(|it| it.plus_millis(WARN_INTERVAL.as_millis() as u64));
        if next_at.is_some_and(|it| seen.now < it) {
            return None;
        }
        outage.warned_at = Some(seen.now);
        let line = Line::event(Level::WARN, "no_controller", description)
            .with(
                "missing",
                Vec::from_iter(seen.silent_voters().iter().map(|it| it.0)),
            )
            .with("seconds", seen.now.millis_since(outage.since) / 1_000);
        Some(line)
    }
}
