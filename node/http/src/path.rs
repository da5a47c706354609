//! Parses a path into its route. `openapi.json` describes the same routes.

use seedlog_base::config::http::HttpOptions;
use seedlog_net::consumer::{EARLIEST, LATEST};

use super::registry::path::RegistryPath;

const GET: &[&str] = &["GET", "HEAD"];
const POST: &[&str] = &["POST"];
const GET_POST: &[&str] = &["GET", "HEAD", "POST"];

/// The resource that a path names.
#[derive(Clone, Copy)]
pub enum Route<'a> {
    Root,
    OpenApi,
    Health,
    ConsoleFile,
    /// The token that keeps a login across a reload.
    ConsoleToken,
    /// The segments below `/ui/api/`.
    ConsoleApi(&'a [&'a str]),
    Brokers,
    Producers,
    /// All clusters, or the one with this id.
    Clusters(Option<&'a str>),
    Topics,
    Topic(&'a str),
    Events(&'a str),
    TopicRecords(&'a str),
    Search(&'a str),
    Partitions(&'a str),
    Partition(PartitionPath<'a>),
    PartitionOffsets(PartitionPath<'a>),
    PartitionRecords(PartitionPath<'a>),
    RecordsV3 {
        cluster: &'a str,
        topic: &'a str,
        is_batch: bool,
    },
    Admin {
        cluster: &'a str,
        resource: Admin<'a>,
    },
    Group(&'a str),
    Instance(InstancePath<'a>),
    Receive {
        group: &'a str,
        topic: &'a str,
    },
    /// Acknowledges records of this share group.
    Acknowledge(&'a str),
    Registry(RegistryPath<'a>),
}

/// A resource of `admin/`. A text is a topic's name.
#[derive(Clone, Copy)]
pub enum Admin<'a> {
    Topics,
    Topic(&'a str),
    TopicConfigs(&'a str),
    TopicConfig { topic: &'a str, name: &'a str },
    AlterTopicConfigs(&'a str),
    DeleteRecords(&'a str),
    Reassignments(&'a str),
    Brokers,
    BrokerConfigs,
    Groups,
    ResetOffsets,
    ResendDeadLetters,
    DeleteGroup,
    AbortTransaction,
    Users,
    AlterUser,
    DeleteUser,
    Quotas,
    AlterQuotas,
    Acls,
    CreateAcls,
    CheckAcls,
}

/// The index is still text, because a bad one is reported only after the login.
#[derive(Clone, Copy)]
pub struct PartitionPath<'a> {
    pub topic: &'a str,
    pub index: &'a str,
}

#[derive(Clone, Copy)]
pub struct InstancePath<'a> {
    pub group: &'a str,
    pub name: &'a str,
    pub resource: Resource,
}

/// The part of a consumer instance that a path names.
#[derive(Clone, Copy)]
pub enum Resource {
    Instance,
    Subscription,
    Assignments,
    Offsets,
    Records,
    Positions,
    /// The positions at `EARLIEST` or `LATEST`.
    PositionsAt(i64),
}

impl<'a> Admin<'a> {
    fn parse(path: &[&'a str]) -> Option<Admin<'a>> {
        Some(match *path {
            ["topics"] => Admin::Topics,
            ["topics", topic] => Admin::Topic(topic),
            ["topics", topic, "configs"] => Admin::TopicConfigs(topic),
            ["topics", topic, "configs", name] => Admin::TopicConfig { topic, name },
            ["topics", topic, "configs:alter"] => Admin::AlterTopicConfigs(topic),
            ["topics", topic, "records:delete"] => Admin::DeleteRecords(topic),
            ["topics", topic, "partitions", "-", "reassignment"] => Admin::Reassignments(topic),
            ["brokers"] => Admin::Brokers,
            ["broker-configs"] => Admin::BrokerConfigs,
            ["consumer-groups"] => Admin::Groups,
            ["consumer-groups:reset"] => Admin::ResetOffsets,
            ["consumer-groups:resend"] => Admin::ResendDeadLetters,
            ["consumer-groups:delete"] => Admin::DeleteGroup,
            ["transactions:abort"] => Admin::AbortTransaction,
            ["users"] => Admin::Users,
            ["users:alter"] => Admin::AlterUser,
            ["users:delete"] => Admin::DeleteUser,
            ["quotas"] => Admin::Quotas,
            ["quotas:alter"] => Admin::AlterQuotas,
            ["acls"] => Admin::Acls,
            ["acls:batch"] => Admin::CreateAcls,
            ["acls:check"] => Admin::CheckAcls,
            _ => return None,
        })
    }

    fn methods(self) -> &'static [&'static str] {
        match self {
            Admin::Topics => GET_POST,
            Admin::Topic(_) => &["GET", "HEAD", "PATCH", "DELETE"],
            Admin::TopicConfig { .. } => &["GET", "HEAD", "PUT", "DELETE"],
            Admin::Acls => &["GET", "HEAD", "POST", "DELETE"],
            Admin::TopicConfigs(_) | Admin::Users | Admin::Quotas | Admin::CheckAcls => GET,
            Admin::Reassignments(_) | Admin::Brokers | Admin::BrokerConfigs | Admin::Groups => GET,
            _ => POST,
        }
    }
}

impl<'a> Route<'a> {
    /// Parses the decoded segments of a path. Returns `None` if there is no such route.
    pub fn parse(path: &'a [&'a str], options: &HttpOptions) -> Option<Route<'a>> {
        let of_registry = RegistryPath::parse(path).filter(|_| options.has_registry);
        let is_served =
            |it: &Route| !options.is_registry_only || matches!(it, Route::Root | Route::Health);
        of_registry
            .map(Route::Registry)
            .or_else(|| Route::of_api(path, options.has_console).filter(is_served))
    }

    fn of_api(path: &'a [&'a str], has_console: bool) -> Option<Route<'a>> {
        Some(match *path {
            [] => Route::Root,
            ["openapi.json"] => Route::OpenApi,
            ["health"] => Route::Health,
            ["ui", "api", "token"] if has_console => Route::ConsoleToken,
            ["ui", "api", ref rest @ ..] if has_console => Route::ConsoleApi(rest),
            ["ui", ..] if has_console => Route::ConsoleFile,
            ["brokers"] => Route::Brokers,
            ["producers"] => Route::Producers,
            ["v3", "clusters"] => Route::Clusters(None),
            ["v3", "clusters", id] => Route::Clusters(Some(id)),
            [
                "v3",
                "clusters",
                cluster,
                "topics",
                topic,
                last @ ("records" | "records:batch"),
            ] => Route::RecordsV3 {
                cluster,
                topic,
                is_batch: last != "records",
            },
            ["v3", "clusters", cluster, ref rest @ ..] => {
                let resource = Admin::parse(rest)?;
                Route::Admin { cluster, resource }
            }
            ["topics"] => Route::Topics,
            ["topics", topic] => Route::Topic(topic),
            ["topics", topic, "events"] => Route::Events(topic),
            ["topics", topic, "records"] => Route::TopicRecords(topic),
            ["topics", topic, "records:search"] => Route::Search(topic),
            ["topics", topic, "partitions"] => Route::Partitions(topic),
            ["topics", topic, "partitions", index, ref rest @ ..] => match rest {
                [] => Route::Partition(PartitionPath { topic, index }),
                ["offsets"] => Route::PartitionOffsets(PartitionPath { topic, index }),
                ["records"] => Route::PartitionRecords(PartitionPath { topic, index }),
                _ => return None,
            },
            ["queues", group, "topics", topic, "receive"] => Route::Receive { group, topic },
            ["queues", group, "acknowledge"] => Route::Acknowledge(group),
            ["consumers", group] => Route::Group(group),
            ["consumers", group, "instances", name, ref rest @ ..] => {
                let resource = match rest {
                    [] => Resource::Instance,
                    ["subscription"] => Resource::Subscription,
                    ["assignments"] => Resource::Assignments,
                    ["offsets"] => Resource::Offsets,
                    ["records"] => Resource::Records,
                    ["positions"] => Resource::Positions,
                    ["positions", "beginning"] => Resource::PositionsAt(EARLIEST),
                    ["positions", "end"] => Resource::PositionsAt(LATEST),
                    _ => return None,
                };
                Route::Instance(InstancePath {
                    group,
                    name,
                    resource,
                })
            }
            _ => return None,
        })
    }

    pub fn methods(self) -> &'static [&'static str] {
        match self {
            Route::Root | Route::Topic(_) | Route::Partition(_) => GET_POST,
            Route::Producers | Route::RecordsV3 { .. } | Route::Group(_) | Route::Search(_) => POST,
            Route::Receive { .. } | Route::Acknowledge(_) => POST,
            Route::ConsoleToken => &["POST", "DELETE"],
            Route::Admin { resource, .. } => resource.methods(),
            Route::Registry(it) => it.methods(),
            Route::Instance(it) => match it.resource {
                Resource::Instance => &["DELETE"],
                Resource::Subscription => &["GET", "HEAD", "POST", "DELETE"],
                Resource::Assignments | Resource::Offsets => GET_POST,
                // A poll moves the positions, so a HEAD would skip records.
                Resource::Records => &["GET"],
                Resource::Positions | Resource::PositionsAt(_) => POST,
            },
            _ => GET,
        }
    }
}
