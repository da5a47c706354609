//! Parses the messages that a client sends during a login. Anybody can send them, so no error repeats their text.

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::secret::Secret;

/// Why a message is malformed.
pub type Fault = &'static str;

/// The most bytes of a SCRAM message. The broker keeps the first one until the login ends.
const SCRAM_BYTES_MAX: usize = 4 << 10;

fn utf8(message: &[u8]) -> Result<&str, Fault> {
    std::str::from_utf8(message).map_err(|_| "the message is not UTF-8")
}

/// Encodes a name as RFC 5802's `saslname`.
pub fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(name: &str) -> Result<String, Fault> {
    let mut pieces = name.split('=');
    let mut plain = pieces.next().unwrap_or_default().to_string();
    for piece in pieces {
        let (character, rest) = match piece.split_at_checked(2) {
            Some(("2C", rest)) => (',', rest),
            Some(("3D", rest)) => ('=', rest),
            _ => return Err("a name has an invalid escape"),
        };
        plain.push(character);
        plain.push_str(rest);
    }
    Ok(plain)
}

/// Splits off the GS2 header of RFC 5801. Returns its authorization id and the rest of the message.
fn gs2_header(message: &str) -> Result<(Option<String>, &str), Fault> {
    let mut parts = message.splitn(3, ',');
    let (Some(binding), Some(id), Some(rest)) = (parts.next(), parts.next(), parts.next()) else {
        return Err("the message has no GS2 header");
    };
    if !matches!(binding, "n" | "y") {
        return Err("channel binding is not supported");
    }
    let id = match id.strip_prefix("a=") {
        Some(id) => Some(unescape(id)?),
        None if id.is_empty() => None,
        None => return Err("the GS2 header is malformed"),
    };
    Ok((id.filter(|it| !it.is_empty()), rest))
}

/// The value of the next SCRAM attribute, which must start with `key`.
pub fn attribute<'a>(
    attributes: &mut impl Iterator<Item = &'a str>,
    key: &str,
) -> Result<&'a str, Fault> {
    let value = attributes.next().and_then(|it| it.strip_prefix(key));
    value.ok_or("a SCRAM attribute is missing or out of order")
}

pub fn base64(text: &str) -> Result<Vec<u8>, Fault> {
    let decoded = BASE64_STANDARD.decode(text);
    decoded.map_err(|_| "a SCRAM attribute is not base64")
}

pub fn scram_text(message: &[u8]) -> Result<&str, Fault> {
    if message.len() <= SCRAM_BYTES_MAX {
        utf8(message)
    } else {
        Err("the SCRAM message is too long")
    }
}

/// RFC 5802's `client-first-message`. Extensions are ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientFirst {
    pub authorization_id: Option<String>,
    pub user: String,
    pub nonce: String,
    pub header: String,
    /// The message without `header`.
    pub bare: String,
}

impl ClientFirst {
    pub fn parse(message: &[u8]) -> Result<ClientFirst, Fault> {
        let message = scram_text(message)?;
        let (authorization_id, bare) = gs2_header(message)?;
        let attributes = &mut bare.split(',');
        let user = unescape(attribute(attributes, "n=")?)?;
        let nonce = attribute(attributes, "r=")?;
        if nonce.is_empty() || !nonce.bytes().all(|it| it.is_ascii_graphic()) {
            return Err("the nonce is empty or not printable");
        }
        Ok(ClientFirst {
            authorization_id,
            user,
            nonce: nonce.into(),
            header: message[..message.len() - bare.len()].into(),
            bare: bare.into(),
        })
    }
}

/// RFC 5802's `client-final-message`.
#[derive(Debug)]
pub struct ClientFinal<'a> {
    /// The GS2 header, as the client says that it sent it.
    pub header: Vec<u8>,
    pub nonce: &'a str,
    pub without_proof: &'a str,
    pub proof: Secret,
}

impl ClientFinal<'_> {
    pub fn parse(message: &[u8]) -> Result<ClientFinal<'_>, Fault> {
        let split = scram_text(message)?.rsplit_once(",p=");
        let (without_proof, proof) = split.ok_or("the SCRAM message has no proof")?;
        let attributes = &mut without_proof.split(',');
        Ok(ClientFinal {
            header: base64(attribute(attributes, "c=")?)?,
            nonce: attribute(attributes, "r=")?,
            without_proof,
            proof: Secret::new(&base64(proof)?),
        })
    }
}

/// The message of PLAIN.
#[derive(Debug, PartialEq, Eq)]
pub struct Plain {
    pub authorization_id: Option<String>,
    pub user: String,
    pub password: Secret,
}

impl Plain {
    pub fn parse(message: &[u8]) -> Result<Plain, Fault> {
        let fields = Vec::from_iter(utf8(message)?.splitn(4, '\0'));
        match fields[..] {
            [id, user, password] if !user.is_empty() && !password.is_empty() => Ok(Plain {
                authorization_id: (!id.is_empty()).then(|| id.into()),
                user: user.into(),
                password: Secret::new(password.as_bytes()),
            }),
            _ => Err("PLAIN needs a user and a password"),
        }
    }
}

/// The client's message of OAUTHBEARER. Extensions are ignored.
#[derive(Debug, PartialEq, Eq)]
pub struct Bearer {
    pub authorization_id: Option<String>,
    pub token: Secret,
}

impl Bearer {
    pub fn parse(message: &[u8]) -> Result<Bearer, Fault> {
        let (authorization_id, rest) = gs2_header(utf8(message)?)?;
        let pairs = rest.strip_prefix('\x01');
        let pairs = pairs.and_then(|it| it.strip_suffix("\x01\x01"));
        let mut pairs = pairs
            .ok_or("the OAUTHBEARER message is malformed")?
            .split('\x01');
        let auth = pairs.find_map(|it| it.strip_prefix("auth=")?.split_once(' '));
        match auth {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(Bearer {
                authorization_id,
                token: Secret::new(token.trim_start_matches(' ').as_bytes()),
            }),
            _ => Err("the message has no bearer token"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_survives_its_escapes() {
        let first = format!("n,a={0},n={0},r=x,ext=1", escape("a,=2C=b"));
        let parsed = ClientFirst::parse(first.as_bytes()).expect("well formed");
        assert_eq!(parsed.user, "a,=2C=b");
        assert_eq!(parsed.authorization_id, Some(parsed.user));
    }

    #[test]
    fn malformed_first_messages_are_refused() {
        let long = format!("n,,n=a,r={}", "x".repeat(SCRAM_BYTES_MAX));
        for message in [
            "",
            "n,,",
            "p=tls-unique,,n=a,r=x",
            "n,b,n=a,r=x",
            "n,,m=must,n=a,r=x",
            "n,,n=a=,r=x",
            "n,,n=a=é,r=x",
            "n,,n=a,r=",
            "n,,n=a,r=x y",
            &long,
        ] {
            assert!(ClientFirst::parse(message.as_bytes()).is_err(), "{message}");
        }
    }

    #[test]
    fn plain_has_three_fields() {
        let parsed = Plain::parse(b"\0a\0b").expect("well formed");
        assert_eq!(
            (parsed.user, parsed.password),
            ("a".into(), Secret::new(b"b"))
        );
        for message in ["a\0b", "\0a\0", "\0\0b", "\0a\0b\0"] {
            assert!(Plain::parse(message.as_bytes()).is_err(), "{message:?}");
        }
    }

    #[test]
    fn a_token_is_found_among_extensions() {
        let parsed = Bearer::parse(b"n,a=u,\x01host=h\x01auth=bearer  t.t\x01k=v\x01\x01");
        let wanted = Bearer {
            authorization_id: Some("u".into()),
            token: Secret::new(b"t.t"),
        };
        assert_eq!(parsed, Ok(wanted));
        for message in ["n,,\x01auth=Basic t\x01\x01", "n,,auth=Bearer t", "\x01"] {
            assert!(Bearer::parse(message.as_bytes()).is_err(), "{message:?}");
        }
    }
}
