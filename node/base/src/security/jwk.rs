//! Parses the public keys of a JSON Web Key Set (RFC 7517), and verifies signatures with them.

use base64::prelude::{Engine, BASE64_URL_SAFE_NO_PAD};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

#[derive(Clone, Debug, PartialEq)]
enum Material {
    Rsa {
        n: Vec<u8>,
        e: Vec<u8>,
        is_pss: bool,
    },
    /// An uncompressed point of P-256.
    Ec(Vec<u8>),
}

/// One public key. It decides the algorithm, so that a token cannot choose a weaker one.
#[derive(Clone, Debug, PartialEq)]
pub struct Jwk {
    /// `kid`.
    pub id: Option<String>,
    material: Material,
}

impl Jwk {
    /// Returns `None` for a key of another type or purpose. Issuers publish those in the same set.
    fn parse(key: &Value) -> Option<Jwk> {
        let bytes = |name| {
            BASE64_URL_SAFE_NO_PAD
                .decode(key[name].as_str()?.trim_end_matches('='))
                .ok()
        };
        let number = |name| Some(bytes(name)?.into_iter().skip_while(|it| *it == 0).collect());
        let material = match (key["kty"].as_str()?, key["alg"].as_str()) {
            _ if key.get("use").is_some_and(|it| it != "sig") => return None,
            ("RSA", algorithm @ (None | Some("RS256" | "PS256"))) => Material::Rsa {
                n: number("n")?,
                e: number("e")?,
                is_pss: algorithm == Some("PS256"),
            },
            ("EC", None | Some("ES256")) if key["crv"] == "P-256" => {
                Material::Ec([vec![4], bytes("x")?, bytes("y")?].concat())
            }
            _ => return None,
        };
        Some(Jwk {
            id: key["kid"].as_str().map(Into::into),
            material,
        })
    }

    /// The name of its algorithm in a token's header.
    pub fn algorithm(&self) -> &'static str {
        match self.material {
            Material::Rsa { is_pss: false, .. } => "RS256",
            Material::Rsa { is_pss: true, .. } => "PS256",
            Material::Ec(_) => "ES256",
        }
    }

    /// Whether this key's owner has signed the message.
    pub fn verifies(&self, message: &[u8], signed: &[u8]) -> bool {
        let verified = match &self.material {
            Material::Rsa { n, e, is_pss } => {
                let padding = match is_pss {
                    true => &signature::RSA_PSS_2048_8192_SHA256,
                    false => &signature::RSA_PKCS1_2048_8192_SHA256,
                };
                RsaPublicKeyComponents { n, e }.verify(padding, message, signed)
            }
            Material::Ec(point) => {
                UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point)
                    .verify(message, signed)
            }
        };
        verified.is_ok()
    }
}

/// The usable keys of a set. A malformed set has none.
pub fn usable_keys(set: &[u8]) -> Vec<Jwk> {
    let set: Value = serde_json::from_slice(set).unwrap_or_default();
    let keys = set["keys"].as_array().into_iter().flatten();
    keys.filter_map(Jwk::parse).collect()
}
