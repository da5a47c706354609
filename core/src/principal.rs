//! Who a client is: its principal and its address.

use core::net::IpAddr;
use std::fmt;
use std::sync::Arc;

/// The most bytes of a user's name.
pub const USER_NAME_MAX: usize = 1_024;

const USER_PREFIX: &str = "User:";
const ANONYMOUS: &str = "User:ANONYMOUS";
/// No user has this text, because it lacks [`USER_PREFIX`].
const BROKER: &str = "Broker";

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Kind {
    #[default]
    Anonymous,
    /// A user's name, with [`USER_PREFIX`].
    User(Arc<str>),
    Broker,
}

/// The name under which ACLs and quotas know a client. The default is [`Principal::ANONYMOUS`].
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Kind);

impl Principal {
    /// A client that has not proved who it is.
    pub const ANONYMOUS: Principal = Principal(Kind::Anonymous);
    /// The broker itself. It has every right and no quota, and no login or certificate yields it.
    pub const BROKER: Principal = Principal(Kind::Broker);

    /// The principal of a user who has proved this name. `None` if the name is empty, too long, `ANONYMOUS` or `*`.
    pub fn user(name: &str) -> Option<Principal> {
        let is_valid = name.len() <= USER_NAME_MAX && !["", "ANONYMOUS", "*"].contains(&name);
        is_valid.then(|| Principal(Kind::User(format!("{USER_PREFIX}{name}").into())))
    }

    /// The principal as an ACL names it, such as `User:alice`.
    pub fn as_str(&self) -> &str {
        match &self.0 {
            Kind::Anonymous => ANONYMOUS,
            Kind::User(text) => text,
            Kind::Broker => BROKER,
        }
    }

    /// The name without `User:`.
    pub fn name(&self) -> &str {
        let text = self.as_str();
        text.strip_prefix(USER_PREFIX).unwrap_or(text)
    }

    /// Whether this is a user who has proved a name.
    pub fn is_user(&self) -> bool {
        matches!(self.0, Kind::User(_))
    }

    /// Reverses [`Principal::as_str`] for a text that a broker has written. Any other text is anonymous.
    pub(crate) fn from_trusted(text: &str) -> Principal {
        match text.strip_prefix(USER_PREFIX).and_then(Principal::user) {
            Some(user) => user,
            None if text == BROKER => Principal::BROKER,
            None => Principal::ANONYMOUS,
        }
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

/// All that an ACL can ask about a client.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Identity {
    /// Who it is.
    pub principal: Principal,
    /// Where it connects from. Without an address, only ACLs for the host `*` apply to it.
    pub address: Option<IpAddr>,
}

impl Identity {
    /// The broker itself.
    pub const BROKER: Identity = Identity {
        principal: Principal::BROKER,
        address: None,
    };

    /// The principal and the address, as records and forwarded requests hold them.
    pub(crate) fn to_texts(&self) -> (String, String) {
        let address = self.address.map(|it| it.to_string());
        (self.principal.as_str().into(), address.unwrap_or_default())
    }

    /// Reverses [`Identity::to_texts`]. Empty texts, which an older build leaves, are an anonymous client.
    pub(crate) fn from_texts(principal: &str, address: &str) -> Identity {
        Identity {
            principal: Principal::from_trusted(principal),
            address: address.parse().ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_yields_a_reserved_principal() {
        for name in ["", "*", "ANONYMOUS", &"a".repeat(USER_NAME_MAX + 1)] {
            assert_eq!(Principal::user(name), None, "{name}");
        }
        let user = Principal::user(BROKER).expect("an ordinary name");
        for principal in [user, Principal::BROKER, Principal::ANONYMOUS] {
            assert_eq!(Principal::from_trusted(principal.as_str()), principal);
        }
    }
}
