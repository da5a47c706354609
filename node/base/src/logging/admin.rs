//! Logs each request that changes the cluster, with the client that sent it and with its outcome.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use seedlog_core::api::*;
use seedlog_core::ids::{ConnId, NodeId, RequestId};
use seedlog_core::image::Image;
use seedlog_core::principal::Principal;
use seedlog_core::sasl::{Mechanism, ScramHash};
use tracing::Level;

use crate::logging::audit::acl_text;
use crate::logging::audit_file::write_to_both;
use crate::logging::line::{ITEMS_MAX, Line, listed, shortened};
use crate::logging::rate_limit::RateLimited;

/// The lines that a shard logs per [`INTERVAL`], for requests without an error and for the others. A flood of refused
/// requests thus hides no change.
const DONE_MAX: u32 = 1_000;
const FAILED_MAX: u32 = 100;
const INTERVAL: Duration = Duration::from_secs(10);

/// The client id of the HTTP API's admin requests.
pub const HTTP_ADMIN_CLIENT_ID: &str = "seedlog-http-admin";

/// What a request asks for.
#[derive(Debug)]
pub enum Action {
    /// Two descriptions: for a request that has succeeded, and for any other.
    Change { done: String, failed: String },
    /// A Metadata request names these unknown topics, and allows the broker to create them.
    AutoCreate(Vec<String>),
}

#[derive(Debug)]
struct Pending {
    action: Action,
    api: &'static str,
    client_id: String,
    address: SocketAddr,
    principal: Option<Principal>,
}

fn of_each<T>(verb: &str, items: &[T], describe: impl Fn(&T) -> String) -> String {
    format!("{verb} {}", listed(items.iter().map(describe), items.len()))
}

/// Whether a description has the values of configs. The broker accepts no secret config, but a user may try to set one.
#[derive(Clone, Copy)]
enum Values {
    Shown,
    Hidden,
}

impl Values {
    /// A config as `name=value`.
    fn config(self, name: &str, operator: &str, value: Option<&str>) -> String {
        let value = match self {
            Values::Shown => value.unwrap_or("null"),
            Values::Hidden => "[hidden]",
        };
        format!("{}{operator}{}", shortened(name), shortened(value))
    }
}

fn new_configs(configs: &[NewConfig], values: Values) -> String {
    let each = configs
        .iter()
        .map(|it| values.config(&it.name, "=", it.value.as_deref()));
    listed(each, configs.len())
}

fn changed_configs(changes: &[ConfigChange], values: Values) -> String {
    let each = changes.iter().map(|it| match it.operation {
        OPERATION_DELETE => format!("delete {}", shortened(&it.name)),
        OPERATION_APPEND => values.config(&it.name, "+=", it.value.as_deref()),
        OPERATION_SUBTRACT => values.config(&it.name, "-=", it.value.as_deref()),
        _ => values.config(&it.name, "=", it.value.as_deref()),
    });
    listed(each, changes.len())
}

fn resource(kind: i8, name: &str, configs: &str) -> String {
    let kind = match kind {
        RESOURCE_BROKER if name.is_empty() => return format!("all brokers ({configs})"),
        RESOURCE_BROKER => "broker",
        RESOURCE_TOPIC => "topic",
        RESOURCE_GROUP => "group",
        _ => "resource",
    };
    format!("{kind} {} ({configs})", shortened(name))
}

fn new_topic(topic: &NewTopic, values: Values) -> String {
    let numbers = [
        (
            "partitions",
            i64::from(topic.partitions).max(topic.assignments.len() as i64),
        ),
        ("replication.factor", topic.replication_factor.into()),
    ];
    let numbers = numbers.iter().filter(|it| it.1 > 0);
    let mut given = Vec::from_iter(numbers.map(|(name, value)| format!("{name}={value}")));
    given.extend((!topic.configs.is_empty()).then(|| new_configs(&topic.configs, values)));
    if given.is_empty() {
        shortened(&topic.name)
    } else {
        format!("{} ({})", shortened(&topic.name), given.join(", "))
    }
}

/// Describes a request that changes topics, configs, groups or transactions.
fn data_change(request: &Request, image: &Image, values: Values) -> Option<String> {
    Some(match request {
        Request::CreateTopics(it) if !it.validate_only => {
            of_each("create topic", &it.topics, |it| new_topic(it, values))
        }
        Request::DeleteTopics(it) => of_each("delete topic", &it.topics, |topic| {
            let known = image.topics().get(&topic.id).map(|it| it.name());
            known
                .or(topic.name.as_deref())
                .map_or_else(|| topic.id.to_base64(), shortened)
        }),
        Request::CreatePartitions(it) if !it.validate_only => {
            of_each("grow topic", &it.topics, |it| {
                format!("{} to {} partitions", shortened(&it.name), it.total)
            })
        }
        Request::DeleteRecords(it) => of_each("delete records of", &it.topics, |topic| {
            let each = topic
                .partitions
                .iter()
                .map(|it| format!("{} below {}", it.index, it.offset));
            format!(
                "{} (partition {})",
                shortened(&topic.topic.name),
                listed(each, topic.partitions.len())
            )
        }),
        Request::AlterConfigs(it) if !it.validate_only => {
            of_each("replace the configs of", &it.resources, |it| {
                resource(
                    it.resource_type,
                    &it.resource_name,
                    &new_configs(&it.configs, values),
                )
            })
        }
        Request::IncrementalAlterConfigs(it) if !it.validate_only => {
            of_each("alter the configs of", &it.resources, |it| {
                resource(
                    it.resource_type,
                    &it.resource_name,
                    &changed_configs(&it.configs, values),
                )
            })
        }
        Request::DeleteGroups(it) => of_each("delete group", &it.groups, |it| shortened(it)),
        Request::OffsetDelete(it) => {
            let verb = format!("delete the offsets of group {} in", shortened(&it.group_id));
            of_each(&verb, &it.topics, |it| shortened(&it.name))
        }
        Request::AlterShareGroupOffsets(it) => {
            let verb = format!("reset the queues of group {} in", shortened(&it.group_id));
            of_each(&verb, &it.topics, |topic| {
                let each = topic
                    .partitions
                    .iter()
                    .map(|it| format!("{} to {}", it.index, it.start_offset));
                format!(
                    "{} (partition {})",
                    shortened(&topic.name),
                    listed(each, topic.partitions.len())
                )
            })
        }
        Request::DeleteShareGroupOffsets(it) => {
            let verb = format!("delete the queues of group {} in", shortened(&it.group_id));
            of_each(&verb, &it.topics, |it| shortened(&it.name))
        }
        _ => return None,
    })
}

/// Describes a request that ends transactions by hand.
fn marker_change(request: &Request) -> Option<String> {
    Some(match request {
        Request::WriteTxnMarkers(it) => of_each("end the transaction of", &it.markers, |marker| {
            let topics = marker.topics.iter().map(|it| {
                format!(
                    "{} (partition {})",
                    shortened(&it.name),
                    listed(&it.partitions, it.partitions.len())
                )
            });
            format!(
                "producer id {} in {}",
                marker.producer_id,
                listed(topics, marker.topics.len())
            )
        }),
        _ => return None,
    })
}

/// Describes a request that changes replicas, leaders or nodes.
fn cluster_change(request: &Request) -> Option<String> {
    Some(match request {
        Request::AlterPartitionReassignments(it) => of_each("reassign", &it.topics, |topic| {
            let each = topic.partitions.iter().map(|it| match &it.replicas {
                Some(nodes) => format!(
                    "{} to [{}]",
                    it.index,
                    listed(nodes.iter().map(|it| it.0), nodes.len())
                ),
                None => format!("{} cancelled", it.index),
            });
            format!(
                "{} (partition {})",
                shortened(&topic.name),
                listed(each, topic.partitions.len())
            )
        }),
        Request::ElectLeaders(it) => {
            let verb = match it.election_type {
                ELECTION_UNCLEAN => "hold an unclean election for",
                _ => "elect the preferred leaders of",
            };
            let Some(topics) = &it.topics else {
                return Some(format!("{verb} all partitions"));
            };
            of_each(verb, topics, |it| {
                format!(
                    "{} (partition {})",
                    shortened(&it.name),
                    listed(&it.partitions, it.partitions.len())
                )
            })
        }
        Request::UpdateFeatures(it) if !it.validate_only => of_each("set", &it.updates, |it| {
            format!("{}={}", shortened(&it.feature), it.level)
        }),
        Request::UnregisterBroker(it) => format!("unregister node {}", it.node.0),
        Request::AddRaftVoter(it) => format!("add voter {}", it.node.0),
        Request::RemoveRaftVoter(it) => format!("remove voter {}", it.node.0),
        _ => return None,
    })
}

fn quota_changes(entry: &QuotaChanges) -> String {
    let entity = entry.entity.iter().map(|it| {
        let name = it.entity_name.as_deref().unwrap_or("<default>");
        format!("{}={}", shortened(&it.entity_type), shortened(name))
    });
    let changes = entry.ops.iter().map(|it| {
        if it.remove {
            format!("delete {}", shortened(&it.key))
        } else {
            format!("{}={}", shortened(&it.key), f64::from_bits(it.value))
        }
    });
    format!(
        "{} ({})",
        listed(entity, entry.entity.len()),
        listed(changes, entry.ops.len())
    )
}

/// Describes a request that changes users, ACLs or quotas. Of a credential it names only the user and the mechanism.
fn security_change(request: &Request) -> Option<String> {
    Some(match request {
        Request::CreateAcls(it) => of_each("create ACL", &it.creations, acl_text),
        Request::DeleteAcls(it) => of_each("delete the ACLs that match", &it.filters, |filter| {
            let or_any = |text: &Option<String>| text.as_deref().map_or("ANY".into(), shortened);
            acl_text(&AclBinding {
                resource_type: filter.resource_type,
                resource_name: or_any(&filter.resource_name),
                pattern_type: filter.pattern_type,
                principal: or_any(&filter.principal),
                host: or_any(&filter.host),
                operation: filter.operation,
                permission_type: filter.permission_type,
            })
        }),
        Request::AlterClientQuotas(it) if !it.validate_only => {
            of_each("alter the quotas of", &it.entries, quota_changes)
        }
        Request::AlterUserScramCredentials(it) => {
            let set = it
                .upsertions
                .iter()
                .map(|it| ("set", it.mechanism, &it.name));
            let deleted = it
                .deletions
                .iter()
                .map(|it| ("delete", it.mechanism, &it.name));
            let each = set.chain(deleted).map(|(verb, code, user)| {
                let mechanism =
                    ScramHash::from_code(code).map_or("unknown", |it| Mechanism::Scram(it).name());
                format!("{verb} the {mechanism} password of {}", shortened(user))
            });
            listed(each, it.upsertions.len() + it.deletions.len())
        }
        _ => return None,
    })
}

/// Describes a reset of offsets or the abort of a transaction. Consumers and producers send the same requests all the time,
/// so these are logged only for the admin routes.
fn http_admin_change(request: &Request) -> Option<String> {
    Some(match request {
        Request::OffsetCommit(it) => {
            let verb = format!("reset the offsets of group {} in", shortened(&it.group_id));
            of_each(&verb, &it.topics, |topic| {
                let each =
                    (topic.partitions.iter()).map(|it| format!("{} to {}", it.index, it.offset));
                let partitions = listed(each, topic.partitions.len());
                format!("{} (partition {partitions})", shortened(&topic.topic.name))
            })
        }
        Request::InitProducerId(it) => {
            let id = shortened(it.transactional_id.as_ref()?);
            format!("abort the transaction of {id}")
        }
        _ => return None,
    })
}

/// What this request would change, if anything. `is_http_admin` says that it comes from an admin route of the HTTP API.
pub fn action(request: &Request, is_http_admin: bool, image: &Image) -> Option<Action> {
    match request {
        Request::Produce(_) | Request::Fetch(_) => None,
        Request::Metadata(it) if it.allow_auto_topic_creation => {
            let names = it.topics.iter().flatten().map(WantedTopic::name);
            let unknown = names.filter(|it| !it.is_empty() && image.named(it).is_none());
            let unknown = Vec::from_iter(unknown.take(ITEMS_MAX).map(shortened));
            (!unknown.is_empty()).then_some(Action::AutoCreate(unknown))
        }
        _ => {
            let text = |values| {
                data_change(request, image, values)
                    .or_else(|| marker_change(request))
                    .or_else(|| cluster_change(request))
                    .or_else(|| security_change(request))
                    .or_else(|| is_http_admin.then(|| http_admin_change(request))?)
            };
            Some(Action::Change {
                done: text(Values::Shown)?,
                failed: text(Values::Hidden)?,
            })
        }
    }
}

/// The admin requests of one shard's connections.
#[derive(Debug)]
pub struct AdminLog {
    label: Option<NodeId>,
    pending: BTreeMap<ConnId, BTreeMap<RequestId, Pending>>,
    done: RateLimited,
    failed: RateLimited,
}

impl AdminLog {
    /// See [`Line::of`] for `label`.
    pub fn new(label: Option<NodeId>) -> AdminLog {
        AdminLog {
            label,
            pending: BTreeMap::new(),
            done: RateLimited::new(DONE_MAX, INTERVAL),
            failed: RateLimited::new(FAILED_MAX, INTERVAL),
        }
    }

    /// Remembers a request until its outcome is known.
    pub fn begin(
        &mut self,
        (conn, call): (ConnId, RequestId),
        api: &'static str,
        action: Action,
        (client_id, address): (&str, SocketAddr),
        principal: Option<Principal>,
    ) {
        let pending = Pending {
            action,
            api,
            client_id: shortened(client_id),
            address,
            principal,
        };
        self.pending.entry(conn).or_default().insert(call, pending);
    }

    /// Logs the request of this response, if it was remembered.
    pub fn finish(
        &mut self,
        (conn, call): (ConnId, RequestId),
        response: &Response,
        image: &Image,
    ) {
        let Some(pending) = self.pending.get_mut(&conn).and_then(|it| it.remove(&call)) else {
            return;
        };
        let (done, failed) = match &pending.action {
            Action::Change { done, failed } => (done, failed),
            Action::AutoCreate(names) => {
                let exists = |name: &&String| image.named(name).is_some();
                let created = Vec::from_iter(names.iter().filter(exists));
                if !created.is_empty() {
                    let text = format!("auto-create topic {}", listed(&created, created.len()));
                    self.done
                        .write_with(write_to_both, pending.line(&text, "ok").of(self.label));
                }
                return;
            }
        };
        let mut errors = Vec::new();
        response.for_each_error(|code| {
            if !errors.contains(&code.name()) {
                errors.push(code.name());
            }
        });
        if errors.is_empty() {
            let line = pending
                .line(done, "ok")
                .with("metadata_offset", image.offset());
            self.done.write_with(write_to_both, line.of(self.label))
        } else {
            self.failed.write_with(
                write_to_both,
                pending.line(failed, &errors.join(",")).of(self.label),
            )
        }
    }

    /// Logs the requests of a connection that has closed. They may still take effect.
    pub fn close(&mut self, conn: ConnId) {
        for pending in self.pending.remove(&conn).unwrap_or_default().values() {
            if let Action::Change { failed, .. } = &pending.action {
                self.failed.write_with(
                    write_to_both,
                    pending.line(failed, "unknown").of(self.label),
                );
            }
        }
    }
}

impl Pending {
    fn line(&self, text: &str, result: &str) -> Line {
        Line::event(
            Level::INFO,
            "admin_request",
            format!("a client asked to {text}"),
        )
        .with("api", self.api)
        .with("result", result)
        .with("principal", self.principal.as_ref().map(Principal::as_str))
        .with("client_id", self.client_id.as_str())
        .with("client_address", self.address.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_request_has_a_short_description_without_secrets() {
        let topic = NewTopic {
            name: "t".into(),
            partitions: 3,
            configs: vec![
                NewConfig::new("ssl.key.password", "hunter2"),
                NewConfig::new(&"x".repeat(30_000), "y"),
            ],
            ..Default::default()
        };
        let mut request = CreateTopicsRequest {
            topics: vec![topic; 100],
            ..Default::default()
        };
        let Some(Action::Change { failed: text, .. }) =
            action(&Request::CreateTopics(request.clone()), false, &Image::NONE)
        else {
            panic!("no change");
        };
        assert!(
            text.starts_with("create topic t (partitions=3, ssl.key.password=[hidden], xx"),
            "{text}"
        );
        assert!(
            text.ends_with(" and 90 more") && text.len() < 3_000,
            "{text}"
        );
        request.validate_only = true;
        assert!(action(&Request::CreateTopics(request), false, &Image::NONE).is_none());
    }

    #[test]
    fn a_huge_client_id_is_cut() {
        let (mut log, call) = (AdminLog::new(None), (ConnId(1), RequestId(1)));
        let (action, address) = (Action::AutoCreate(Vec::new()), ([127, 0, 0, 1], 1).into());
        log.begin(
            call,
            "Metadata",
            action,
            (&"c".repeat(32_000), address),
            None,
        );
        let line = log.pending[&call.0][&call.1].line("", "ok").text("T");
        assert!(line.len() < 500, "{line}");
    }
}
