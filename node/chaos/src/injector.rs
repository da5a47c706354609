//! Strikes the brokers, the groups and the application, and heals them again.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use seedlog_client::routing::Client;
use seedlog_core::ids::NodeId;
use seedlog_core::image::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use seedlog_net::consumer::TopicPartition;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::sleep;

use crate::admin;
use crate::app::App;
use crate::cluster::Cluster;
use crate::error::ChaosError;
use crate::history::{History, Lane, Strike, push_bounded};
use crate::membership::{self, Member};
use crate::process::Service;
use crate::relay::Relay;
use crate::story::{
    BROKERS, Fault, GroupRef, Members, PartitionRef, Planned, ProcessFault, Requests, Target,
};

/// The most groups whose members are looked up for one fault.
const GROUPS_MAX: usize = 100;
const REMOVED_MAX: usize = 100;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(2);

pub struct Injector {
    pub cluster: Cluster,
    pub relay: Rc<Relay>,
    /// The latest members that faults have removed from classic groups. A client that rejoins gets a new id there.
    pub removed: RefCell<VecDeque<String>>,
    pub app: App,
    /// An error here ends the run.
    pub failures: UnboundedSender<ChaosError>,
}

/// A fault that is in effect.
pub struct Active {
    strike: Arc<Strike>,
    effect: Effect,
}

/// What the end of a fault must undo.
enum Effect {
    None,
    Brokers(ProcessFault, Vec<Rc<Service>>),
    Instance(ProcessFault, usize),
    Joined(Member),
    Held(Requests),
}

impl Active {
    pub fn text(&self) -> String {
        self.strike.text.clone()
    }
}

fn cannot<T>(why: impl Into<String>) -> Result<T, ChaosError> {
    Err(ChaosError::Failed(why.into()))
}

/// Reserves services for a fault.
fn claim(services: &[Rc<Service>]) -> Result<(), ChaosError> {
    let is_down = |it: &Rc<Service>| it.is_struck.get() || !it.process().is_running();
    if services.iter().any(is_down) {
        return cannot("its target is down or paused already");
    }
    services.iter().for_each(|it| it.is_struck.set(true));
    Ok(())
}

/// A partition, or the means to find it.
enum Located {
    Partition(TopicPartition),
    Coordinator(&'static str, String),
}

impl Located {
    fn partition(self, client: &mut Client) -> Result<TopicPartition, ChaosError> {
        Ok(match self {
            Located::Partition(it) => it,
            Located::Coordinator(topic, name) => {
                admin::coordinator_partition(client, topic, &name)?
            }
        })
    }
}

impl Injector {
    pub fn fail(&self, error: ChaosError) {
        // The run may be over.
        let _ = self.failures.send(error);
    }

    fn now(&self) -> Duration {
        self.relay.history.borrow().timeline.now()
    }

    /// `detail` says what the fault has struck, if its line does not.
    fn record(&self, mut strike: Strike, detail: &str) -> Arc<Strike> {
        if !detail.is_empty() {
            // The number that has chosen the target means nothing to a reader.
            let line = strike.text.split(" value ").next().unwrap_or_default();
            strike.text = format!("{line} ({detail})");
        }
        self.relay.history.borrow_mut().strike(strike)
    }

    /// Returns when the fault is in effect. `sender` is the instance of the command that has sent its request.
    pub async fn strike(
        &self,
        planned: &Planned,
        sender: Option<usize>,
    ) -> Result<Active, ChaosError> {
        let (strike, effect) = match (&planned.fault, planned.on) {
            (Fault::Process(fault, Target::App(named)), _) => {
                let instance = named.or(sender).unwrap_or(0);
                let strike = self.strike_app(planned, *fault, instance).await?;
                (strike, Effect::Instance(*fault, instance))
            }
            (Fault::Process(fault, target), _) => {
                return self.strike_brokers(planned, *fault, target).await;
            }
            (Fault::MoveLeader(named), _) => {
                (self.move_leader(planned, named).await?, Effect::None)
            }
            (Fault::Evict(members), _) => {
                (self.evict(planned, members, sender).await?, Effect::None)
            }
            (Fault::Rebalance(group), _) => return self.join(planned, group).await,
            (Fault::Hold, Some(cue)) => {
                self.relay.held.send_modify(|it| it.push(cue.requests));
                let lanes = Vec::from_iter((0..BROKERS).map(Lane::Node));
                let strike = self.record(Strike::new(planned, self.now(), lanes), "");
                (strike, Effect::Held(cue.requests))
            }
            (Fault::Hold | Fault::Request(_), _) => return cannot("it needs a request"),
        };
        Ok(Active { strike, effect })
    }

    async fn strike_app(
        &self,
        planned: &Planned,
        fault: ProcessFault,
        instance: usize,
    ) -> Result<Arc<Strike>, ChaosError> {
        let instances = self.app.instances();
        let Some(service) = instances.get(instance) else {
            return cannot("no command runs");
        };
        claim(std::slice::from_ref(service))?;
        let mut strike = Strike::new(planned, self.now(), vec![Lane::App]);
        strike.incarnation = Some(
            self.relay
                .history
                .borrow()
                .timeline
                .incarnation_of(instance),
        );
        let is_unnamed = matches!(planned.fault, Fault::Process(_, Target::App(None)));
        let detail = (is_unnamed && instances.len() > 1).then(|| format!("app/{instance}"));
        let (strike, process) = (
            self.record(strike, &detail.unwrap_or_default()),
            service.process(),
        );
        match fault {
            ProcessFault::Crash => {
                self.relay.history.borrow_mut().timeline.kill(&strike);
                process.kill().await
            }
            ProcessFault::Pause => process.pause().await,
            // The application may need the response that the relay holds until this returns.
            ProcessFault::Stop => process.ask_to_stop(),
        }
        Ok(strike)
    }

    async fn strike_brokers(
        &self,
        planned: &Planned,
        fault: ProcessFault,
        target: &Target,
    ) -> Result<Active, ChaosError> {
        let nodes = self.nodes(target).await?;
        let services = Vec::from_iter(nodes.iter().map(|it| self.cluster.brokers[*it].clone()));
        claim(&services)?;
        let detail = match (target, &nodes[..]) {
            (Target::Node(_), _) => String::new(),
            (_, [node]) => format!("n{node}"),
            _ => String::new(),
        };
        let lanes = nodes.into_iter().map(Lane::Node).collect();
        let strike = self.record(Strike::new(planned, self.now(), lanes), &detail);
        let processes = Vec::from_iter(services.iter().map(|it| it.process()));
        if fault == ProcessFault::Stop {
            processes.iter().for_each(|it| it.ask_to_stop());
        }
        for process in processes {
            match fault {
                ProcessFault::Crash => process.kill().await,
                ProcessFault::Pause => process.pause().await,
                ProcessFault::Stop => drop(process.stop().await),
            }
        }
        let effect = Effect::Brokers(fault, services);
        Ok(Active { strike, effect })
    }

    pub async fn heal(&self, Active { strike, effect }: Active) {
        match effect {
            Effect::None => {}
            Effect::Brokers(fault, services) => {
                for service in services {
                    if fault == ProcessFault::Pause {
                        service.process().resume();
                    }
                    self.restart(&service);
                }
            }
            Effect::Instance(fault, instance) => {
                let service = &self.app.instances()[instance];
                let process = service.process();
                if fault == ProcessFault::Pause {
                    process.resume();
                } else if !process.stop().await {
                    self.relay.history.borrow_mut().timeline.kill(&strike);
                }
                // The application may also have failed by itself, just before its pause.
                if !process.is_running() {
                    self.expire_members(instance).await;
                }
                self.restart(service);
            }
            Effect::Joined(member) => {
                self.note_removed(&member);
                self.leave(member).await
            }
            Effect::Held(requests) => self.relay.held.send_modify(|all| {
                let own = all.iter().position(|it| *it == requests);
                own.map(|it| all.remove(it));
            }),
        }
        self.relay.history.borrow().timeline.end(&strike);
    }

    fn restart(&self, service: &Service) {
        if let Err(error) = service.restart() {
            self.fail(ChaosError::io("cannot start a process again")(error));
        }
        service.is_struck.set(false);
    }

    /// Removes the members of an instance that has died. Their sessions would hold up its groups for 45 s.
    pub async fn expire_members(&self, instance: usize) {
        // Without a coordinator the sessions end in their own time.
        let _ = self.evict_instance(instance).await;
    }

    /// Keeps removing the members that no client has any more. A classic group stores a leave only with its next
    /// generation, so a new coordinator can restore such a member.
    pub async fn keep_expiring_members(&self) -> Infallible {
        loop {
            sleep(EXPIRY_INTERVAL).await;
            let groups = self.groups();
            let list = move |client: &mut Client| Ok(membership::members(client, &groups)?);
            // After a failure, the next round tries again.
            for member in self.cluster.admin().run(list).await.unwrap_or_default() {
                let is_dead = |it: &History| it.members.is_dead(&it.timeline, &member.id);
                if is_dead(&self.relay.history.borrow())
                    || self.removed.borrow().contains(&member.id)
                {
                    self.leave(member).await;
                }
            }
        }
    }

    fn note_removed(&self, member: &Member) {
        if member.is_classic() {
            push_bounded(
                &mut self.removed.borrow_mut(),
                member.id.clone(),
                REMOVED_MAX,
            );
        }
    }

    async fn leave(&self, member: Member) {
        let leave = move |client: &mut Client| Ok(membership::evict(client, &member)?);
        // Without a coordinator the session ends in its own time.
        let _ = self.cluster.admin().run(leave).await;
    }

    /// Removes all members but those of other instances. Returns the removed ones.
    async fn evict_instance(&self, instance: usize) -> Result<Vec<Member>, ChaosError> {
        let (groups, others) = (self.groups(), {
            let history = self.relay.history.borrow();
            history.members.of_others(&history.timeline, instance)
        });
        let evict = move |client: &mut Client| {
            let mut members = membership::members(client, &groups)?;
            // A session may have ended meanwhile.
            members.retain(|it| !others.contains(&it.id) && membership::evict(client, it).is_ok());
            Ok(members)
        };
        self.cluster.admin().run(evict).await
    }

    /// The groups that the application's instances have used since their last starts.
    fn groups(&self) -> Vec<String> {
        let history = self.relay.history.borrow();
        let groups = history.commits.groups.iter();
        let recent = groups.filter(|it| history.timeline.is_current(&it.1.last_request));
        recent.map(|it| it.0.to_string()).take(GROUPS_MAX).collect()
    }

    async fn nodes(&self, target: &Target) -> Result<Vec<usize>, ChaosError> {
        let admin = self.cluster.admin();
        let node = match target.clone() {
            Target::App(_) => return Ok(Vec::new()),
            Target::All => return Ok(Vec::from_iter(0..BROKERS)),
            Target::Node(node) => return Ok(vec![node]),
            Target::Controller => admin.run(|client| Ok(admin::controller(client)?)).await?,
            Target::Leader(named) => {
                let located = self.locate(&named)?;
                let leader = |client: &mut Client| {
                    let key = located.partition(client)?;
                    Ok(admin::partition(client, &key)?.leader)
                };
                admin.run(leader).await?
            }
            Target::Follower(key) => {
                let found = admin
                    .run(move |client| Ok(admin::partition(client, &key)?))
                    .await?;
                self.follower(found.leader, &found.replicas)?
            }
        };
        match usize::try_from(node.0) {
            Ok(node) if node < BROKERS => Ok(vec![node]),
            _ => cannot("no broker has that role now"),
        }
    }

    /// The first replica other than the leader that no fault is striking.
    fn follower(&self, leader: NodeId, replicas: &[NodeId]) -> Result<NodeId, ChaosError> {
        let is_up = |node: NodeId| {
            self.cluster
                .brokers
                .get(node.0 as usize)
                .is_some_and(|it| !it.is_struck.get())
        };
        let found = replicas
            .iter()
            .copied()
            .find(|it| *it != leader && is_up(*it));
        found.map_or_else(|| cannot("the partition has no follower that is up"), Ok)
    }

    fn locate(&self, named: &PartitionRef) -> Result<Located, ChaosError> {
        let history = self.relay.history.borrow();
        let groups = history.commits.groups.keys().map(|it| (OFFSETS_TOPIC, it));
        let ids = history
            .transactional_ids
            .keys()
            .map(|it| (TRANSACTIONS_TOPIC, it));
        let mut coordinated = groups.chain(ids);
        let of_name = |(topic, name): (_, &Arc<str>)| Located::Coordinator(topic, name.to_string());
        match named {
            PartitionRef::Partition(it) => Ok(Located::Partition(it.clone())),
            PartitionRef::Coordinator(name) => match coordinated.find(|it| **it.1 == *name) {
                Some(it) => Ok(of_name(it)),
                None => cannot(format!(
                    "no client has used a group or a transactional id named {name}"
                )),
            },
            PartitionRef::Any(value) => {
                let partitions = history
                    .names
                    .partitions()
                    .map(|it| Located::Partition((**it).clone()));
                let mut all = Vec::from_iter(partitions.chain(coordinated.map(of_name)));
                match all.len() {
                    0 => cannot("no client has used a partition"),
                    count => Ok(all.swap_remove(value % count)),
                }
            }
        }
    }

    async fn move_leader(
        &self,
        planned: &Planned,
        named: &PartitionRef,
    ) -> Result<Arc<Strike>, ChaosError> {
        let located = self.locate(named)?;
        let describe = |client: &mut Client| {
            let key = located.partition(client)?;
            Ok((admin::partition(client, &key)?, key))
        };
        let (found, key) = self.cluster.admin().run(describe).await?;
        let (old, new) = (found.leader, self.follower(found.leader, &found.isr)?);
        let detail = format!("{key} from n{} to n{}", old.0, new.0);
        let elect = move |client: &mut Client| Ok(admin::elect(client, key, found.replicas, new)?);
        // Clients notice the election before its response is back.
        let strike = Strike::new(planned, self.now(), vec![Lane::Node(old.0 as usize)]);
        self.cluster.admin().run(elect).await?;
        Ok(self.record(strike, &detail))
    }

    async fn evict(
        &self,
        planned: &Planned,
        members: &Members,
        sender: Option<usize>,
    ) -> Result<Arc<Strike>, ChaosError> {
        let at = self.now();
        let member = match *members {
            Members::Of(ref group, nth) => self.evict_one(vec![group.clone()], nth, false).await?,
            Members::Any(value) => self.evict_one(self.groups(), value, true).await?,
            Members::OfApp(named) => {
                let mut all = self.evict_instance(named.or(sender).unwrap_or(0)).await?;
                all.pop().map_or_else(|| cannot("it is in no group"), Ok)?
            }
        };
        self.note_removed(&member);
        let detail = format!("client {} of group {}", member.client, member.group);
        let lanes = vec![Lane::client(&member.client)];
        Ok(self.record(Strike::new(planned, at, lanes), &detail))
    }

    /// Removes the member at a position among those of these groups. With `wraps`, every number is a position.
    async fn evict_one(
        &self,
        groups: Vec<String>,
        position: usize,
        wraps: bool,
    ) -> Result<Member, ChaosError> {
        let evict = move |client: &mut Client| {
            let mut all = membership::members(client, &groups)?;
            let member = match all.len() {
                0 if wraps => return cannot("no group has a member"),
                count if wraps || position < count => all.swap_remove(position % count),
                count => return cannot(format!("group {} has {count} members", groups[0])),
            };
            membership::evict(client, &member)?;
            Ok(member)
        };
        self.cluster.admin().run(evict).await
    }

    async fn join(&self, planned: &Planned, group: &GroupRef) -> Result<Active, ChaosError> {
        let (groups, value) = match group {
            GroupRef::Named(name) => (vec![name.clone()], 0),
            GroupRef::Any(value) => (self.groups(), *value),
        };
        let join = move |client: &mut Client| {
            let all = membership::members(client, &groups)?;
            match all.len() {
                0 => cannot("no such group has a member"),
                count => membership::join_beside(client, &all[value % count]),
            }
        };
        let at = self.now();
        let member = self.cluster.admin().run(join).await?;
        let strike = Strike::new(planned, at, vec![Lane::client(&member.client)]);
        Ok(Active {
            strike: self.record(strike, &format!("group {}", member.group)),
            effect: Effect::Joined(member),
        })
    }
}
