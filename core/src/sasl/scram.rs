//! SCRAM's keys and proofs (RFC 5802), and the broker's side of its exchange.

use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;

use super::mechanism::ScramHash;
use super::messages::{ClientFinal, ClientFirst, Fault};
use crate::schema;
use crate::secret::Secret;

/// The iterations that a credential may have, as in Kafka.
pub const ITERATIONS: RangeInclusive<i32> = 4_096..=16_384;
/// The bytes that a salt may have.
pub const SALT_BYTES: RangeInclusive<usize> = 1..=256;

schema! {
    /// What a broker keeps of a password. It is enough to check a login, and not enough to make one.
    pub struct ScramCredential {
        /// The salt, which every client that names the user is told.
        salt: Bytes;
        /// The iterations of PBKDF2.
        iterations: i32;
        /// RFC 5802's `StoredKey`.
        stored_key: Secret;
        /// RFC 5802's `ServerKey`.
        server_key: Secret;
    }
}

pub(super) fn client_key(hash: ScramHash, salted_password: &[u8]) -> Secret {
    hash.hmac(salted_password, b"Client Key")
}

pub(super) fn xor(one: &Secret, other: &Secret) -> Vec<u8> {
    let pairs = one.expose().iter().zip(other.expose());
    pairs.map(|(one, other)| one ^ other).collect()
}

/// Java's tools write a salt as a number in base 36.
const JAVA_SALT_DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

impl ScramCredential {
    /// The credential for the result of [`ScramHash::salted_password`].
    pub fn new(hash: ScramHash, salt: &[u8], iterations: i32, salted_password: &[u8]) -> Self {
        ScramCredential {
            salt: Bytes::copy_from_slice(salt),
            iterations,
            stored_key: hash.hash(client_key(hash, salted_password).expose()),
            server_key: hash.hmac(salted_password, b"Server Key"),
        }
    }

    /// A credential for an unknown user, which no password matches. Its salt stays the same, and looks like that of a
    /// real `model`, so that a client cannot tell which users exist.
    pub(crate) fn fake(hash: ScramHash, key: &Secret, user: &str, model: Option<&Self>) -> Self {
        let blocks = (0u8..).flat_map(|block| {
            let message = [&[hash.code() as u8, block], user.as_bytes()].concat();
            hash.hmac(key.expose(), &message).expose().to_vec()
        });
        let is_java =
            model.is_some_and(|it| it.salt.iter().all(|it| JAVA_SALT_DIGITS.contains(it)));
        let salt = blocks.map(|byte| {
            if is_java {
                JAVA_SALT_DIGITS[usize::from(byte) % JAVA_SALT_DIGITS.len()]
            } else {
                byte
            }
        });
        ScramCredential {
            salt: salt.take(model.map_or(32, |it| it.salt.len())).collect(),
            iterations: model.map_or(*ITERATIONS.start(), |it| it.iterations),
            // No known input has this hash.
            stored_key: Secret::new(&vec![0; hash.output_len()]),
            server_key: Secret::default(),
        }
    }

    /// Whether this is the credential of `password`. It takes milliseconds, so a shard never calls it.
    pub fn is_of(&self, hash: ScramHash, password: &Secret) -> bool {
        let iterations = self.iterations.unsigned_abs();
        let salted = hash.salted_password(password.expose(), &self.salt, iterations);
        hash.hash(client_key(hash, salted.expose()).expose()) == self.stored_key
    }
}

/// An exchange that waits for the client's proof.
#[derive(Clone, Debug)]
pub(crate) struct ScramServer {
    hash: ScramHash,
    first: ClientFirst,
    /// The client's nonce, followed by the broker's.
    nonce: String,
    server_first: String,
}

impl ScramServer {
    /// `nonce` must be printable, without a comma, and unpredictable.
    pub fn new(hash: ScramHash, first: ClientFirst, of: &ScramCredential, nonce: &str) -> Self {
        let nonce = first.nonce.clone() + nonce;
        let salt = BASE64_STANDARD.encode(&of.salt);
        ScramServer {
            server_first: format!("r={nonce},s={salt},i={}", of.iterations),
            hash,
            first,
            nonce,
        }
    }

    /// The broker's first message.
    pub fn challenge(&self) -> Bytes {
        self.server_first.clone().into()
    }

    /// Checks the client's final message. Returns the broker's, or `None` if the proof is wrong.
    pub fn verify(&self, of: &ScramCredential, message: &[u8]) -> Result<Option<Bytes>, Fault> {
        let hash = self.hash;
        let last = ClientFinal::parse(message)?;
        // librdkafka before 2.6.1 puts its own nonce in front once more.
        let again = last.nonce.strip_prefix(&self.first.nonce);
        if last.nonce != self.nonce && again != Some(&self.nonce) {
            return Err("the nonce is not the one of this login");
        }
        if last.header != self.first.header.as_bytes() {
            return Err("the final message names another GS2 header");
        }
        let signed = [&self.first.bare, &self.server_first, last.without_proof].join(",");
        let signature = hash.hmac(of.stored_key.expose(), signed.as_bytes());
        let is_right = last.proof.expose().len() == hash.output_len()
            && hash.hash(&xor(&last.proof, &signature)) == of.stored_key;
        Ok(is_right.then(|| {
            let signature = hash.hmac(of.server_key.expose(), signed.as_bytes());
            format!("v={}", BASE64_STANDARD.encode(signature.expose())).into()
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sasl::messages::base64;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const PROOF: &str = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    /// The example of RFC 7677, section 3.
    fn example() -> (ScramServer, ScramCredential) {
        let hash = ScramHash::Sha256;
        let salt = base64("W22ZaJ0SNY7soEsUEjb6gQ==").expect("base64");
        let salted = hash.salted_password(b"pencil", &salt, 4_096);
        let credential = ScramCredential::new(hash, &salt, 4_096, salted.expose());
        let first = ClientFirst::parse(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").expect("well formed");
        let server = ScramServer::new(hash, first, &credential, &NONCE[20..]);
        (server, credential)
    }

    #[test]
    fn the_example_of_rfc_7677_gives_its_messages() {
        let (server, credential) = example();
        let wanted = format!("r={NONCE},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        assert_eq!(server.challenge(), wanted);
        let last = format!("c=biws,r={NONCE},p={PROOF}");
        let wanted = Bytes::from("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert_eq!(
            server.verify(&credential, last.as_bytes()),
            Ok(Some(wanted))
        );
        assert!(credential.is_of(ScramHash::Sha256, &Secret::new(b"pencil")));
        assert!(!credential.is_of(ScramHash::Sha256, &Secret::new(b"pencils")));
    }

    #[test]
    fn a_changed_final_message_is_refused() {
        let (server, credential) = example();
        let verify = |last: String| server.verify(&credential, last.as_bytes());
        let longer = BASE64_STANDARD.encode([base64(PROOF).expect("base64"), vec![0]].concat());
        for proof in ["", &PROOF.replace('d', "e"), &longer] {
            assert_eq!(verify(format!("c=biws,r={NONCE},p={proof}")), Ok(None));
        }
        assert!(verify(format!("c=eSws,r={NONCE},p={PROOF}")).is_err());
        assert!(verify(format!("c=biws,r=x{NONCE},p={PROOF}")).is_err());
        // The nonce of an old librdkafka passes, and the proof must cover it.
        let old = format!("c=biws,r={}{NONCE},p={PROOF}", &NONCE[..20]);
        assert_eq!(verify(old), Ok(None));
    }

    #[test]
    fn a_fake_salt_is_stable_and_looks_like_its_model() {
        let model = ScramCredential {
            salt: "a1".repeat(60).into(),
            iterations: 8_192,
            ..ScramCredential::default()
        };
        let fake = |key, user| {
            ScramCredential::fake(ScramHash::Sha256, &Secret::new(key), user, Some(&model))
        };
        let one = fake(b"k", "a");
        assert_eq!((one.salt.len(), one.iterations), (120, 8_192));
        assert!(one.salt.iter().all(u8::is_ascii_alphanumeric));
        assert_eq!(one, fake(b"k", "a"));
        assert!(one != fake(b"k", "b") && one != fake(b"l", "a"));
    }
}
