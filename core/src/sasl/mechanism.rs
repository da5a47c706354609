//! The mechanisms that a listener can offer, and the two hash functions of SCRAM.

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256, Sha512};

use crate::secret::Secret;

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mechanism {
    /// RFC 5802 and RFC 7677, without channel binding.
    Scram(ScramHash),
    /// RFC 4616. The broker checks the password against the user's SCRAM credential.
    Plain,
    /// RFC 7628, with a JSON Web Token.
    OAuthBearer,
}

impl Mechanism {
    /// Every mechanism.
    pub const ALL: [Mechanism; 4] = [
        Mechanism::Scram(ScramHash::Sha256),
        Mechanism::Scram(ScramHash::Sha512),
        Mechanism::Plain,
        Mechanism::OAuthBearer,
    ];

    /// The name in a SaslHandshake.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Scram(ScramHash::Sha256) => "SCRAM-SHA-256",
            Mechanism::Scram(ScramHash::Sha512) => "SCRAM-SHA-512",
            Mechanism::Plain => "PLAIN",
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The mechanism of exactly this name.
    pub fn named(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|it| it.name() == name)
    }
}

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ScramHash {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

fn mac<M: Mac + KeyInit>(key: &[u8], message: &[u8]) -> Secret {
    let mac = M::new_from_slice(key).expect("HMAC takes a key of any length");
    Secret::new(&mac.chain_update(message).finalize().into_bytes())
}

impl ScramHash {
    /// Both.
    pub const ALL: [ScramHash; 2] = [ScramHash::Sha256, ScramHash::Sha512];

    /// Kafka's number for the mechanism.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// Reverses [`ScramHash::code`].
    pub fn from_code(code: i8) -> Option<ScramHash> {
        ScramHash::ALL.into_iter().find(|it| it.code() == code)
    }

    /// The bytes of a hash, and so of every key.
    pub fn output_len(self) -> usize {
        match self {
            ScramHash::Sha256 => 32,
            ScramHash::Sha512 => 64,
        }
    }

    /// RFC 5802's `SaltedPassword`. It takes milliseconds, so a shard never computes it.
    pub fn salted_password(self, password: &[u8], salt: &[u8], iterations: u32) -> Secret {
        let mut key = vec![0; self.output_len()];
        match self {
            ScramHash::Sha256 => {
                pbkdf2::pbkdf2_hmac::<Sha256>(password, salt, iterations, &mut key)
            }
            ScramHash::Sha512 => {
                pbkdf2::pbkdf2_hmac::<Sha512>(password, salt, iterations, &mut key)
            }
        }
        Secret::new(&key)
    }

    pub(crate) fn hmac(self, key: &[u8], message: &[u8]) -> Secret {
        match self {
            ScramHash::Sha256 => mac::<Hmac<Sha256>>(key, message),
            ScramHash::Sha512 => mac::<Hmac<Sha512>>(key, message),
        }
    }

    pub(super) fn hash(self, message: &[u8]) -> Secret {
        match self {
            ScramHash::Sha256 => Secret::new(&Sha256::digest(message)),
            ScramHash::Sha512 => Secret::new(&Sha512::digest(message)),
        }
    }
}
