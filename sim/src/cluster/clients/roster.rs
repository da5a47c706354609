//! Builds the clients of a plan. A client's index in the list is the key of its random draws.

use seedlog_core::image::ArchiveName;

use super::groups::{member::GroupMember, operator::GroupOperator};
use super::mixed::{
    producer::MixedProducer, reader::MixedReader, session::SessionReader, table::TableClient,
};
use super::restorer::Restorable;
use super::*;
use crate::cluster::history::drills::{MEMBER_GROUPS, SLOTS};
use crate::cluster::scenario::workload::{IMPORTED, MIRRORS, QUEUE_GROUPS, TABLE, WINDOWED};

#[derive(Default)]
struct Roster(Vec<Client>);

impl Roster {
    fn add(&mut self, name: &str, script: impl Script + 'static, slowness: u64) {
        self.0.push(Client::new(name.into(), script, slowness));
    }

    /// Adds the client unless `key`, the plan's setting for it, is 0.
    fn add_if(&mut self, key: u64, name: &str, script: impl Script + 'static, slowness: u64) {
        if key > 0 {
            self.add(name, script, slowness);
        }
    }

    fn add_many<S: Script + 'static>(
        &mut self,
        count: u64,
        name: &str,
        script: impl Fn(u64) -> S,
        slowness: u64,
    ) {
        for nth in 0..count {
            self.add(&format!("{name} {nth}"), script(nth), slowness);
        }
    }

    fn add_workload(&mut self, plan: &Plan) {
        let workload = &plan.workload;
        let is_standard = plan.workload.is_standard();
        if is_standard {
            self.add("admin", admin::Admin::default(), 1);
        } else {
            self.add("admin", creator::Creator::new(&workload.topics), 1);
        }
        // The standard workload has one more producer, which is not idempotent.
        self.add_many(
            workload.producers + u64::from(is_standard),
            "producer",
            |nth| producer::Producer::new(nth < workload.producers),
            1,
        );
        self.add_many(
            workload.consumers,
            "consumer",
            |_| consumer::Consumer::default(),
            1,
        );
        if is_standard {
            for group in COMMITTER_GROUPS {
                self.add(
                    &format!("committer {group}"),
                    committer::Committer::new(group),
                    2,
                );
            }
            self.add("trimmer", trimmer::Trimmer::default(), 6);
        }
        self.add_many(
            plan.pipeliners,
            "pipeliner",
            |_| pipeliner::Pipeliner::default(),
            1,
        );
    }

    fn add_operators(&mut self, plan: &Plan) {
        self.add_if(plan.operator, "operator", operator::Operator::default(), 1);
        self.add_if(plan.mover, "mover", mover::Mover::default(), plan.mover);
        self.add_if(plan.abuser, "abuser", abuser::Abuser::default(), 1);
        self.add_if(
            plan.unclean,
            "unclean writer",
            unclean::Unclean::default(),
            1,
        );
        self.add_if(
            plan.unclean,
            "unclean operator",
            rescuer::Rescuer::new(false),
            1,
        );
        self.add_if(
            plan.balancer,
            "balancer",
            balancer::Balancer::default(),
            plan.balancer,
        );
        self.add_if(plan.upgrader, "upgrader", upgrader::Upgrader::default(), 4);
        self.add_if(
            plan.early_client,
            "early client",
            early::EarlyClient::default(),
            0,
        );
    }

    fn add_mixed(&mut self, plan: &Plan) {
        // A run with one broker is cheap, so these clients ignore the pace there.
        let topics = mixed::topics(plan);
        let slowness = u64::from(plan.brokers > 1);
        self.add_if(
            topics.len() as u64,
            "mixed admin",
            creator::Creator::new(&topics),
            1,
        );
        self.add_many(
            plan.mixed_clients.div_ceil(2),
            "mixed producer",
            |nth| MixedProducer::new(nth % 2 == 1),
            2 * slowness,
        );
        self.add_many(
            plan.mixed_clients / 2,
            "mixed reader",
            |_| MixedReader::default(),
            slowness,
        );
        self.add_if(
            plan.sessions,
            "fetch session",
            SessionReader::default(),
            slowness,
        );
        self.add_if(
            plan.mixed_clients,
            "importer",
            TableClient::new(IMPORTED),
            4,
        );
        self.add_if(
            plan.tombstones,
            "window writer",
            TableClient::new(WINDOWED),
            1,
        );
        self.add_if(plan.tombstones, "table client", TableClient::new(TABLE), 0);
    }

    fn add_groups(&mut self, plan: &Plan) {
        if plan.has_members() {
            self.add("group operator", GroupOperator::default(), 1);
            for group in MEMBER_GROUPS {
                for slot in 0..SLOTS {
                    self.add(&format!("{group}/{slot}"), GroupMember::new(group, slot), 1);
                }
            }
        }
        for group in &plan.workload.groups {
            for index in 0..group.members {
                self.add(
                    &format!("{}/{index}", group.name),
                    group_consumer::GroupConsumer::new(group, index),
                    1,
                );
            }
        }
    }

    fn add_features(&mut self, plan: &Plan) {
        self.add_if(
            plan.security,
            "security admin",
            security_admin::SecurityAdmin::default(),
            1,
        );
        self.add_many(
            plan.security * TENANTS.len() as u64,
            "tenant",
            |nth| tenant::Tenant::new(TENANTS[nth as usize]),
            1,
        );
        if let Some(it) = plan.workload.transactions {
            self.add_many(
                it.writers,
                "writer",
                |nth| transactional::Writer::new(nth, plan.seed),
                2,
            );
            self.add_many(
                it.copiers + it.classic_copiers,
                "copier",
                |nth| transactional::Copier::new(nth, nth >= it.copiers, plan),
                1,
            );
            self.add_many(
                it.readers,
                "reader",
                |nth| transactional::Reader::new(nth == 0),
                1,
            );
        }
        if let Some(it) = plan.workload.http {
            self.add("http clients", http::Requests::new(it), 1);
            self.add_many(
                it.connections,
                "http connection",
                |_| http::ProxyConnection::default(),
                1,
            );
        }
        self.add_many(
            plan.librdkafka,
            "librdkafka",
            |_| librdkafka::Librdkafka::default(),
            1,
        );
        self.add_if(plan.timeouts, "timeouts operator", timeouts::Timeouts, 10);
        let has_http = u64::from(plan.workload.http.is_some());
        self.add_if(
            has_http,
            "produce command",
            produce_command::ProduceCommand::default(),
            1,
        );
    }

    fn add_queues(&mut self, plan: &Plan) {
        let Some(it) = plan.workload.queues else {
            return;
        };
        self.add("queue operator", queues::QueueOperator::new(it), 2);
        for group in QUEUE_GROUPS {
            for nth in 0..it.workers {
                self.add(
                    &format!("{group}/{nth}"),
                    queues::Worker::new(it, group, nth),
                    1,
                );
            }
            self.add_if(
                it.dead_letters,
                &format!("{group}/writer"),
                queues::LetterWriter::new(group),
                0,
            );
        }
    }
}

impl Client {
    pub fn all(plan: &Plan) -> Vec<Client> {
        let mut roster = Roster::default();
        roster.add_workload(plan);
        roster.add_operators(plan);
        roster.add_mixed(plan);
        roster.add_groups(plan);
        roster.add_features(plan);
        roster.add_queues(plan);
        let reads_across =
            plan.unclean * u64::from(plan.consumer_sessions > 0 || plan.workload.queues.is_some());
        roster.add_if(
            reads_across,
            "truncating consumer",
            truncating::TruncatingConsumer::default(),
            1,
        );
        for (name, is_private) in [
            ("tiering operator", false),
            ("private tiering operator", true),
        ] {
            roster.add_if(
                plan.workload.tiering.is_some().into(),
                name,
                tiering::TieringOperator::new(is_private),
                1,
            );
        }
        if let Some(it) = plan.workload.mirror {
            roster.add("mirror operator", mirror::MirrorOperator::new(it), 1);
            roster.add_many(
                MIRRORS,
                "mirror",
                |nth| mirror::MirrorProcess::new(nth, it),
                0,
            );
        }
        roster.0
    }

    pub fn restorer(source: ArchiveName, partitions: Vec<Restorable>) -> Client {
        Client::new(
            "restorer".into(),
            restorer::Restorer::new(source, partitions),
            1,
        )
    }

    pub fn after_recovery() -> Vec<Client> {
        let mut roster = Roster::default();
        roster.add("operator", rescuer::Rescuer::new(true), 1);
        roster.add("producer", producer::Producer::new(true), 1);
        roster.add("consumer", consumer::Consumer::default(), 1);
        roster.0
    }
}
