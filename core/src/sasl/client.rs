//! The client's side of a login, for the command line and the simulator.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;

use super::mechanism::{Mechanism, ScramHash};
use super::messages::{Fault, attribute, base64, escape, scram_text};
use super::scram::{ITERATIONS, ScramCredential, client_key, xor};
use crate::secret::Secret;

/// A client refuses more iterations, because a false broker could keep it busy with them.
const ITERATIONS_MAX: i32 = 1 << 20;

/// How a client proves who it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientLogin {
    /// The mechanism.
    pub mechanism: Mechanism,
    /// The user's name. OAUTHBEARER does not send it.
    pub user: String,
    /// The password, or the token of OAUTHBEARER.
    pub secret: Secret,
    /// The user as whom the client asks to act. Brokers refuse any but its own.
    pub authorization_id: Option<String>,
}

#[derive(Clone, Debug)]
enum Stage {
    AwaitsChallenge { nonce: String, bare: String },
    AwaitsSignature { server_signature: Secret },
    Finished,
}

/// One login. Each message goes into a SaslAuthenticate request.
#[derive(Clone, Debug)]
pub struct SaslClient {
    login: ClientLogin,
    stage: Stage,
}

impl ClientLogin {
    fn gs2_header(&self) -> String {
        match &self.authorization_id {
            Some(id) => format!("n,a={},", escape(id)),
            None => "n,,".into(),
        }
    }
}

impl SaslClient {
    /// Starts a login, and returns its first message. `random` must be fresh for each login.
    pub fn start(login: ClientLogin, random: [u8; 24]) -> (SaslClient, Bytes) {
        let header = login.gs2_header();
        let secret = login.secret.expose();
        let (stage, message) = match login.mechanism {
            Mechanism::Scram(_) => {
                let nonce = BASE64_STANDARD.encode(random);
                let bare = format!("n={},r={nonce}", escape(&login.user));
                let message = (header + &bare).into_bytes();
                (Stage::AwaitsChallenge { nonce, bare }, message)
            }
            Mechanism::Plain => {
                let id = login.authorization_id.as_deref().unwrap_or_default();
                let fields = [id.as_bytes(), login.user.as_bytes(), secret];
                (Stage::Finished, fields.join(&0))
            }
            Mechanism::OAuthBearer => {
                let pieces = [header.as_bytes(), b"\x01auth=Bearer ", secret, b"\x01\x01"];
                (Stage::Finished, pieces.concat())
            }
        };
        (SaslClient { login, stage }, message.into())
    }

    /// Takes the broker's message. Returns the next one to send, or `None` once the login has succeeded.
    ///
    /// # Errors
    /// If the message is malformed, or the broker does not prove that it has the user's credential.
    pub fn step(&mut self, message: &[u8]) -> Result<Option<Bytes>, &'static str> {
        self.step_with(message, ScramHash::salted_password)
    }

    /// [`SaslClient::step`] with a replacement for [`ScramHash::salted_password`], such as a cache of it.
    ///
    /// # Errors
    /// The same.
    pub fn step_with(
        &mut self,
        message: &[u8],
        salted_password: impl FnOnce(ScramHash, &[u8], &[u8], u32) -> Secret,
    ) -> Result<Option<Bytes>, &'static str> {
        match (&self.stage, self.login.mechanism) {
            (Stage::AwaitsChallenge { nonce, bare }, Mechanism::Scram(hash)) => {
                let challenge = Challenge::parse(message, nonce)?;
                let password = self.login.secret.expose();
                let count = challenge.iterations;
                let salted = salted_password(hash, password, &challenge.salt, count.unsigned_abs());
                let keys = ScramCredential::new(hash, &challenge.salt, count, salted.expose());
                let header = BASE64_STANDARD.encode(self.login.gs2_header());
                let last = format!("c={header},r={}", challenge.nonce);
                let signed = [bare, challenge.text, &last].join(",");
                let signature = hash.hmac(keys.stored_key.expose(), signed.as_bytes());
                let proof = xor(&client_key(hash, salted.expose()), &signature);
                self.stage = Stage::AwaitsSignature {
                    server_signature: hash.hmac(keys.server_key.expose(), signed.as_bytes()),
                };
                let last = format!("{last},p={}", BASE64_STANDARD.encode(proof));
                Ok(Some(last.into()))
            }
            (Stage::AwaitsSignature { server_signature }, _) => {
                let told = attribute(&mut scram_text(message)?.split(','), "v=")?;
                if Secret::new(&base64(told)?) == *server_signature {
                    Ok(None)
                } else {
                    Err("the broker does not have this user's credential")
                }
            }
            _ if message.is_empty() => Ok(None),
            // Kafka refuses a token with a challenge, and sends its error after this acknowledgement (RFC 7628, 3.2.3).
            (_, Mechanism::OAuthBearer) => Ok(Some(Bytes::from_static(b"\x01"))),
            _ => Err("the broker has sent an unexpected SASL message"),
        }
    }
}

/// RFC 5802's `server-first-message`.
struct Challenge<'a> {
    text: &'a str,
    nonce: &'a str,
    salt: Vec<u8>,
    iterations: i32,
}

impl<'a> Challenge<'a> {
    fn parse(message: &'a [u8], client_nonce: &str) -> Result<Challenge<'a>, Fault> {
        let text = scram_text(message)?;
        let attributes = &mut text.split(',');
        let challenge = Challenge {
            text,
            nonce: attribute(attributes, "r=")?,
            salt: base64(attribute(attributes, "s=")?)?,
            iterations: attribute(attributes, "i=")?.parse().unwrap_or(0),
        };
        if !challenge.nonce.starts_with(client_nonce) {
            return Err("the broker has answered with another nonce");
        }
        if (*ITERATIONS.start()..=ITERATIONS_MAX).contains(&challenge.iterations) {
            Ok(challenge)
        } else {
            Err("the broker asks for too few or too many iterations")
        }
    }
}
