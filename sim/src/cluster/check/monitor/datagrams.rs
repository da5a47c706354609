//! Judges the votes, proposals and responses that brokers send to each other.

use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::*;
use seedlog_core::contract::peer::{Datagram, PeerMessage, Pulled, Status};
use seedlog_core::ids::NodeId;
use seedlog_core::metadata::METADATA;

use super::Monitor;
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{Findings, Verdict, require};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::plan::Cue;

/// The most empty fetch responses that a follower may get in a second for one partition. Its backoff allows four.
const VAIN_MAX: u32 = 20;
/// A former controller may answer DescribeQuorum, because the response names its epoch.
const DESCRIBE_QUORUM: i16 = DescribeQuorumRequest::API.key;

impl Monitor {
    pub fn observe_datagram(&mut self, datagram: &Datagram, findings: &mut Findings) -> Verdict {
        self.incarnations
            .insert(datagram.from.node, datagram.from.incarnation);
        match &datagram.message {
            PeerMessage::Status(status) => return self.observe_vote(datagram.from.node, status),
            PeerMessage::AlterIsr(proposal) => {
                self.cues.push(Cue::AltersIsr);
                for change in &proposal.changes {
                    if self.may_be_granted(change) {
                        self.joining.insert(change.id, *change);
                        self.check_complete(change.id)?;
                    }
                }
            }
            PeerMessage::Request(it) => {
                self.cues.push(Cue::Forwards);
                if self.commits[&METADATA].last_epoch > Some(it.epoch) && it.key != DESCRIBE_QUORUM
                {
                    self.too_late.insert((datagram.from, it.token));
                }
            }
            PeerMessage::Response(it) => {
                require!(
                    it.key < 0 || !self.too_late.contains(&(datagram.to, it.token)),
                    "deposed-answers",
                    "{} answers {}",
                    datagram.from.node.words(),
                    datagram.to.node.words()
                );
            }
            PeerMessage::Pulled(pulled) => {
                return self.observe_acknowledgements(datagram, pulled, findings);
            }
            PeerMessage::Queues(it) if it.saves().next().is_some() => {
                self.cues.push(Cue::SendsSave)
            }
            _ => {}
        }
        Ok(())
    }

    fn observe_acknowledgements(
        &mut self,
        datagram: &Datagram,
        pulled: &Pulled,
        findings: &mut Findings,
    ) -> Verdict {
        for it in &pulled.continuations {
            if it.restart_at >= 0 {
                findings.count(if datagram.is_bulk() {
                    "below-log-start"
                } else {
                    "snapshot-sent"
                });
            } else if it.batches.is_empty() && it.diverging_end < 0 {
                let key = (
                    findings.now_us / 1_000_000,
                    datagram.to,
                    pulled.session,
                    it.position.id,
                    it.position.leader_epoch,
                );
                let count = self.empty_fetches.entry(key).or_default();
                *count += 1;
                require!(
                    *count <= VAIN_MAX,
                    "busy-loop",
                    "{} keeps fetching {} in vain",
                    datagram.to.node.words(),
                    it.position.id.words()
                );
            }
        }
        Ok(())
    }

    fn observe_vote(&mut self, node: NodeId, status: &Status) -> Verdict {
        self.voteless = self.voteless & !(1 << node.0) | u8::from(!status.is_voter) << node.0;
        let now = (status.epoch, status.voted_for);
        self.voters.ballots.insert((now.0, now.1.0, node.0));
        let before = self
            .votes
            .insert(self.directories[node.0 as usize], now)
            .unwrap_or(now);
        let holds = now == before || now.0 > before.0 || (now.0 == before.0 && before.1.0 < 0);
        require!(
            self.contradicted
                .unless(holds, || Fact::Vote(node.0 as usize)),
            "vote-changed",
            "{node:?} voted for {} in epoch {}, and now for {} in epoch {}",
            before.1.words(),
            before.0,
            now.1.words(),
            now.0
        );
        if now != before && status.voted_for.0 >= 0 {
            self.cues.push(Cue::Votes);
            require!(
                self.unadmitted & 1 << node.0 == 0,
                "wiped-votes",
                "{node:?} cannot know how it has voted in epoch {}",
                now.0
            );
        }
        Ok(())
    }
}
