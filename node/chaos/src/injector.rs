//! Strikes the brokers, the groups and the application, and heals them again.

use std::rc::Rc;
use std::sync::Arc;

use seedlog_client::routing::Client;
use seedlog_core::ids::NodeId;
use seedlog_core::image::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use seedlog_net::consumer::TopicPartition;
use tokio::sync::mpsc::UnboundedSender;

use crate::admin;
use crate::app::App;
use crate::cluster::Cluster;
use crate::error::ChaosError;
use crate::history::{Lane, Strike};
use crate::process::Service;
use crate::relay::Relay;
use crate::story::{Fault, Members, PartitionRef, Planned, ProcessFault, Target, BROKERS};

/// The most groups whose members are looked up for one fault.
const GROUPS_MAX: usize = 100;

pub struct Injector {
    pub cluster: Cluster,
    pub relay: Rc<Relay>,
    pub app: App,
    /// An error here ends the run.
    pub failures: UnboundedSender<ChaosError>,
}

/// A fault that is in effect.
pub struct Active {
    strike: Arc<Strike>,
    processes: Option<(ProcessFault, Vec<Rc<Service>>)>,
}

impl Active {
    pub fn text(&self) -> String {
        self.strike.text.clone()
    }
}

fn cannot<T>(why: impl Into<String>) -> Result<T, ChaosError> {
    Err(ChaosError::Failed(why.into()))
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

    fn record(&self, planned: &Planned, detail: &str, lanes: Vec<Lane>) -> Arc<Strike> {
        let text = match detail {
            "" => planned.text.clone(),
            // The number that has chosen the target means nothing to a reader.
            _ => format!(
                "{} ({detail})",
                planned.text.split(" value ").next().unwrap_or_default()
            ),
        };
        self.relay
            .history
            .borrow_mut()
            .timeline
            .strike(planned, text, lanes)
    }

    /// Returns when the fault is in effect.
    pub async fn strike(&self, planned: &Planned) -> Result<Active, ChaosError> {
        let strike = match &planned.fault {
            Fault::Process(fault, target) => {
                return self.strike_processes(planned, *fault, target).await
            }
            Fault::MoveLeader(named) => self.move_leader(planned, named).await?,
            Fault::Evict(members) => self.evict(planned, members).await?,
            Fault::Request(_) => return cannot("it needs a request"),
        };
        Ok(Active {
            strike,
            processes: None,
        })
    }

    async fn strike_processes(
        &self,
        planned: &Planned,
        fault: ProcessFault,
        target: &Target,
    ) -> Result<Active, ChaosError> {
        let nodes = self.nodes(target).await?;
        let (services, lanes): (Vec<_>, Vec<_>) = match (target, self.app.service()) {
            (Target::App, Some(app)) => (vec![app], vec![Lane::App]),
            (Target::App, None) => return cannot("no command runs"),
            _ => nodes
                .iter()
                .map(|it| (self.cluster.brokers[*it].clone(), Lane::Node(*it)))
                .unzip(),
        };
        if services
            .iter()
            .any(|it| it.is_struck.get() || !it.process().is_running())
        {
            return cannot("its target is down or paused already");
        }
        services.iter().for_each(|it| it.is_struck.set(true));
        let detail = match (target, &nodes[..]) {
            (Target::Node(_), _) => String::new(),
            (_, [node]) => format!("n{node}"),
            _ => String::new(),
        };
        let strike = self.record(planned, &detail, lanes);
        if (fault, target) == (ProcessFault::Crash, &Target::App) {
            self.relay.history.borrow_mut().timeline.kill(&strike);
        }
        let processes = Vec::from_iter(services.iter().map(|it| it.process()));
        if fault == ProcessFault::Stop {
            processes.iter().for_each(|it| it.ask_to_stop());
        }
        for process in processes {
            match fault {
                ProcessFault::Crash => process.kill().await,
                ProcessFault::Pause => process.pause().await,
                // The application may need the response that the relay holds until this returns.
                ProcessFault::Stop if *target == Target::App => {}
                ProcessFault::Stop => drop(process.stop().await),
            }
        }
        let processes = Some((fault, services));
        Ok(Active { strike, processes })
    }

    pub async fn heal(&self, Active { strike, processes }: Active) {
        let (fault, services) = processes.unzip();
        for service in services.into_iter().flatten() {
            let process = service.process();
            if fault == Some(ProcessFault::Pause) {
                process.resume();
            } else if !process.stop().await {
                self.relay.history.borrow_mut().timeline.kill(&strike);
            }
            // The application may also have failed by itself, just before its pause.
            if !process.is_running() && strike.lanes == [Lane::App] {
                self.expire_members().await;
            }
            if let Err(error) = service.restart() {
                self.fail(ChaosError::io("cannot start a process again")(error));
            }
            service.is_struck.set(false);
        }
        self.relay.history.borrow().timeline.end(&strike);
    }

    /// Removes the members of an application that has died. Their sessions would hold up its groups for 45 s.
    pub async fn expire_members(&self) {
        let groups = self.groups();
        let expire = move |client: &mut Client| {
            for group in groups {
                for member in admin::members(client, &group)? {
                    // Its session may have ended meanwhile.
                    let _ = admin::evict(client, &member);
                }
            }
            Ok(())
        };
        // Without a coordinator the sessions end in their own time.
        let _ = self.cluster.admin().run(expire).await;
    }

    /// The groups that the application has used since its last start.
    fn groups(&self) -> Vec<String> {
        let history = self.relay.history.borrow();
        let groups = history.commits.groups.iter();
        let recent =
            groups.filter(|it| it.1.last_request.incarnation == history.timeline.incarnation);
        recent.map(|it| it.0.to_string()).take(GROUPS_MAX).collect()
    }

    async fn nodes(&self, target: &Target) -> Result<Vec<usize>, ChaosError> {
        let admin = self.cluster.admin();
        let node = match target.clone() {
            Target::App => return Ok(Vec::new()),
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
        self.cluster.admin().run(elect).await?;
        Ok(self.record(planned, &detail, vec![Lane::Node(old.0 as usize)]))
    }

    async fn evict(&self, planned: &Planned, members: &Members) -> Result<Arc<Strike>, ChaosError> {
        let (groups, members) = match members {
            Members::Of(group, _) => (vec![group.clone()], members.clone()),
            Members::Any(_) => (self.groups(), members.clone()),
        };
        let evict = move |client: &mut Client| {
            let mut all = Vec::new();
            for group in groups {
                all.extend(admin::members(client, &group)?);
            }
            let position = match members {
                Members::Of(_, nth) if nth < all.len() => nth,
                Members::Of(group, _) => {
                    return cannot(format!("group {group} has {} members", all.len()))
                }
                Members::Any(_) if all.is_empty() => return cannot("no group has a member"),
                Members::Any(value) => value % all.len(),
            };
            admin::evict(client, &all[position])?;
            Ok(all.swap_remove(position))
        };
        let member = self.cluster.admin().run(evict).await?;
        let detail = format!("client {} of group {}", member.client, member.group);
        Ok(self.record(planned, &detail, vec![Lane::client(&member.client)]))
    }
}
