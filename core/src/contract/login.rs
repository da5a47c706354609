//! The inputs and effects that concern a client's identity: new connections, the checks of passwords and tokens, and
//! the events for the audit log.

use core::net::IpAddr;

use crate::api::{AclBinding, AclOperation, AclResourceType};
use crate::ids::ConnId;
use crate::principal::Identity;
use crate::sasl::{Mechanism, ScramCredential, ScramHash};
use crate::secret::Secret;

/// What the driver knows of a new connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Origin {
    /// The index of the connection's listener, or [`Origin::PROXIED`].
    pub listener: usize,
    /// The client's address, and the principal of its certificate if it has one. A SASL login replaces that principal.
    /// A connection inside the process has [`Identity::BROKER`], and needs no login.
    pub identity: Identity,
    /// Fresh random bytes, from which the nonces of SCRAM derive. Without them, SCRAM fails.
    pub entropy: Secret,
    /// The duration of the TLS handshake, in ms. It counts against `connection.authentication.timeout.ms`.
    pub handshake_ms: u64,
}

impl Origin {
    /// In place of a listener: the connection carries one request of an HTTP client, whom a broker has authenticated.
    /// The connection needs no login, does not count as a new one, and sees each broker's first address.
    pub const PROXIED: usize = usize::MAX;
}

/// A check that takes too long for a shard's turn, and that any client can trigger. The driver runs it on a dedicated
/// thread, and serves client addresses in turn. A connection has at most one job.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LoginJob {
    /// The connection, which the result must name.
    pub conn: ConnId,
    /// The client's address.
    pub address: Option<IpAddr>,
    /// The check to run.
    pub check: LoginCheck,
}

/// What a [`LoginJob`] checks.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum LoginCheck {
    /// The password of PLAIN. The driver calls [`ScramCredential::is_of`].
    Password {
        /// The credential's hash function.
        hash: ScramHash,
        /// The user's credential, or a fake one that costs the same.
        credential: ScramCredential,
        /// The password that the client has sent.
        password: Secret,
    },
    /// The token of OAUTHBEARER. The driver checks its signature, issuer and audience. The core checks its times.
    Token(Secret),
}

/// The result of a [`LoginJob`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum LoginResult {
    /// Whether the password is right.
    Password(bool),
    /// The claims of a verified token, or the reason for its refusal. The client receives that text.
    Token(Result<TokenClaims, &'static str>),
    /// The driver has too many jobs. The shard closes the connection without a verdict, so that the client retries.
    Busy,
}

/// The claims of a verified token.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TokenClaims {
    /// The value of the claim that names the user. An authorization id must equal it.
    pub subject: String,
    /// The user's name: `subject`, after the prefix that the operator has chosen.
    pub user: String,
    /// `nbf`, in ms since 1970.
    pub not_before_ms: Option<i64>,
    /// `exp`, in ms since 1970.
    pub expires_ms: i64,
}

/// An event for the audit log. It holds no secret. Its names come from clients, so the log must escape them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Audit {
    /// The connection.
    pub conn: ConnId,
    /// The index of its listener, or [`Origin::PROXIED`].
    pub listener: usize,
    /// The client's identity after the event.
    pub identity: Identity,
    /// The event.
    pub event: AuditEvent,
}

/// The events that the audit log records. Allowed requests and the filtering of listings are left out.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AuditEvent {
    /// A client has logged in.
    Login {
        /// The SASL mechanism; `None` for a certificate.
        mechanism: Option<Mechanism>,
        /// The connection had logged in with SASL before.
        is_renewal: bool,
    },
    /// A login has failed, and the connection closes.
    LoginFailed {
        /// The SASL mechanism; `None` if the client has named none that the listener offers.
        mechanism: Option<Mechanism>,
        /// The user whom the client named, if there is such a user. An unknown name may be a mistyped password.
        user: Option<String>,
        /// The reason. It may be more detailed than the client's error message.
        why: &'static str,
    },
    /// A request lacks rights.
    Denied {
        /// The name of its API.
        api: &'static str,
        /// False in the mode `log`, where the request runs all the same.
        is_enforced: bool,
        /// The first missing rights.
        denials: Vec<Denial>,
        /// The number of missing rights that `denials` leaves out.
        omitted: u64,
    },
}

/// A right that a request lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Denial {
    /// The operation.
    pub operation: AclOperation,
    /// The type of the resource.
    pub resource_type: AclResourceType,
    /// The resource's name, or its first 256 bytes.
    pub name: String,
    /// The ACL that denies the right; `None` if no ACL allows it.
    pub rule: Option<AclBinding>,
}
