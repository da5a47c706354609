//! The users, topics and groups of a plan with `security`, and what its clients tell each other and the judge.

use std::collections::BTreeMap;
use std::net::IpAddr;

use seedlog_core::ids::ConnId;
use seedlog_core::sasl::{ClientLogin, ScramHash};
use seedlog_core::secret::Secret;

/// The superuser. All clients except the tenants show its certificate.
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

/// These topics last. No name contains another, so a search in a response's bytes finds only the one that it is for.
pub const TOPICS: [&str; 4] = ["acl-eu-pay-t1", "acl-eu-ads-t2", "acl-us-pay-t3", HIDDEN];
/// Tenants create and delete this topic.
pub const PASSING: &str = "acl-us-ads-t4";
/// One lasting ACL denies everything on these two names. The first topic exists, and the second does not.
pub const HIDDEN: &str = "acl-hidden-t5";
pub const ABSENT: &str = "acl-hidden-t6";
/// The first group has only offsets. Tenants join the second with a regular expression.
pub const GROUPS: [&str; 2] = ["acl-eu-pay-g1", "acl-us-ads-g2"];
pub const TRANSACTIONAL_IDS: [&str; 2] = ["acl-eu-pay-x1", "acl-us-ads-x2"];
/// Each change of this topic config by a tenant has a value of its own.
pub const TAG: &str = "max.message.bytes";

/// The brokers' `connections.max.reauth.ms` and `connection.authentication.timeout.ms`.
pub const REAUTH_MS: u64 = 3_000;
pub const LOGIN_TIMEOUT_MS: u64 = 2_000;
pub const ITERATIONS: i32 = 4_096;
/// Every password begins with this.
pub const SECRET: &str = "secret-";

/// How a client proves who it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Login {
    Anonymous,
    Certificate(&'static str),
    Sasl(&'static str),
}

/// Who is behind a client's connections.
#[derive(Clone, Copy, Debug)]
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

/// Each password has a salt of its own, from which the judge tells which one the metadata holds.
pub fn password_of(salt: &[u8]) -> Secret {
    Secret::new(&[SECRET.as_bytes(), salt].concat())
}

/// What the clients of a secured cluster share.
#[derive(Clone, Debug, Default)]
pub struct Tenancy {
    /// The security admin has created the topics and the users, and has set the mode `enforce` once.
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
    /// The salted form of [`password_of`] this salt. It is cached, because it costs as much as a thousand turns.
    pub fn salted_password(&mut self, hash: ScramHash, salt: &[u8]) -> Secret {
        let derive = || hash.salted_password(password_of(salt).expose(), salt, ITERATIONS as u32);
        let known = self.salted.entry((hash.code(), salt.into()));
        known.or_insert_with(derive).clone()
    }
}
