//! The users, topics and groups of a plan with `security`, and the state that its clients share with the judge.

use std::collections::BTreeMap;
use std::net::IpAddr;

use seedlog_core::ids::ConnId;
use seedlog_core::sasl::{ClientLogin, ScramHash};
use seedlog_core::secret::Secret;

/// The superuser. All clients except the tenants present its certificate.
pub const ROOT: Peer = Peer::new(Login::Certificate("root"), [10, 0, 9, 9], "sim");
/// Two tenants share a user, so that they share its quotas too.
pub const TENANTS: [Peer; 4] = [
    Peer::new(Login::Sasl(USERS[0]), [10, 0, 0, 1], CLIENT_IDS[0]),
    Peer::new(Login::Sasl(USERS[0]), [10, 0, 1, 1], CLIENT_IDS[1]),
    Peer::new(Login::Sasl(USERS[1]), [10, 0, 0, 2], CLIENT_IDS[1]),
    Peer::new(Login::Anonymous, [10, 0, 1, 2], CLIENT_IDS[0]),
];
pub const USERS: [&str; 2] = ["alice", "bob"];
pub const CLIENT_IDS: [&str; 2] = ["billing", "search"];

/// The permanent topics. No name contains another, so a search for one in a response's bytes matches no other.
pub const TOPICS: [&str; 4] = ["acl-eu-pay-t1", "acl-eu-ads-t2", "acl-us-pay-t3", HIDDEN];
/// Tenants create and delete this topic.
pub const PASSING: &str = "acl-us-ads-t4";
/// A permanent ACL denies everything on `HIDDEN` and `ABSENT`. Only the topic `HIDDEN` exists.
pub const HIDDEN: &str = "acl-hidden-t5";
pub const ABSENT: &str = "acl-hidden-t6";
/// The first group has only offsets. Tenants join the second with a regular expression.
pub const GROUPS: [&str; 2] = ["acl-eu-pay-g1", "acl-us-ads-g2"];
pub const TRANSACTIONAL_IDS: [&str; 2] = ["acl-eu-pay-x1", "acl-us-ads-x2"];
/// The topic config that tenants change. Each change has a unique value.
pub const TAG: &str = "max.message.bytes";

/// The brokers' `connections.max.reauth.ms` and `connection.authentication.timeout.ms`.
pub const REAUTH_MS: u64 = 3_000;
pub const LOGIN_TIMEOUT_MS: u64 = 2_000;
pub const ITERATIONS: i32 = 4_096;
/// The prefix of every password.
pub const SECRET: &str = "secret-";

/// A client's way to authenticate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Login {
    #[default]
    Anonymous,
    Certificate(&'static str),
    Sasl(&'static str),
}

/// The identity behind a client's connections.
#[derive(Clone, Copy, Debug, Default)]
pub struct Peer {
    pub login: Login,
    pub address: [u8; 4],
    pub client_id: &'static str,
}

impl Peer {
    const fn new(login: Login, address: [u8; 4], client_id: &'static str) -> Peer {
        Peer {
            login,
            address,
            client_id,
        }
    }

    pub fn user(&self) -> &'static str {
        match self.login {
            Login::Anonymous => "ANONYMOUS",
            Login::Certificate(user) | Login::Sasl(user) => user,
        }
    }

    pub fn ip(&self) -> IpAddr {
        self.address.into()
    }
}

pub fn is_tenant_topic(name: &str) -> bool {
    name == PASSING || TOPICS.contains(&name)
}

/// Returns the password for a salt. Each password has a unique salt, so the judge knows which one the metadata holds.
pub fn password_of(salt: &[u8]) -> Secret {
    Secret::new(&[SECRET.as_bytes(), salt].concat())
}

/// The state that the clients of a secured cluster share.
#[derive(Clone, Debug, Default)]
pub struct Tenancy {
    /// Whether the security admin has created the topics and the users, and has set the mode `enforce` once.
    pub is_set_up: bool,
    /// The salt of the password that the admin has last sent for each user.
    pub salts: BTreeMap<&'static str, String>,
    /// The last login that was begun on each connection.
    pub logins: BTreeMap<ConnId, ClientLogin>,
    /// The number of the last record or config that a tenant has sent.
    pub serial: u64,
    salted: BTreeMap<(i8, Vec<u8>), Secret>,
}

impl Tenancy {
    /// Returns the salted form of [`password_of`] this salt. It is cached, because it costs as much as 1,000 turns.
    pub fn salted_password(&mut self, hash: ScramHash, salt: &[u8]) -> Secret {
        let derive = || hash.salted_password(password_of(salt).expose(), salt, ITERATIONS as u32);
        let known = self.salted.entry((hash.code(), salt.into()));
        known.or_insert_with(derive).clone()
    }
}
