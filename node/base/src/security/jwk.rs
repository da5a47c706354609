//! Parses the public keys of a JSON Web Key Set (RFC 7517), and verifies signatures with them.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde_json::Value;

/// The algorithms of tokens, for messages.
pub const ALGORITHMS: &str = "RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 or EdDSA";

static RSA: [(&str, &RsaParameters); 6] = [
    ("RS256", &signature::RSA_PKCS1_2048_8192_SHA256),
    ("RS384", &signature::RSA_PKCS1_2048_8192_SHA384),
    ("RS512", &signature::RSA_PKCS1_2048_8192_SHA512),
    ("PS256", &signature::RSA_PSS_2048_8192_SHA256),
    ("PS384", &signature::RSA_PSS_2048_8192_SHA384),
    ("PS512", &signature::RSA_PSS_2048_8192_SHA512),
];

#[derive(Clone, Debug, PartialEq)]
enum Material {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

/// One public key. Its type and its `alg` limit the algorithms, so that a token cannot choose a weaker one.
#[derive(Clone, Debug, PartialEq)]
pub struct Jwk {
    /// `kid`.
    pub id: Option<String>,
    algorithms: Vec<&'static str>,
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
        let point = || Some([vec![4], bytes("x")?, bytes("y")?].concat());
        let (mut algorithms, material) = match (key["kty"].as_str()?, key["crv"].as_str()) {
            _ if key.get("use").is_some_and(|it| it != "sig") => return None,
            ("RSA", _) => (
                RSA.map(|(name, _)| name).to_vec(),
                Material::Rsa {
                    n: number("n")?,
                    e: number("e")?,
                },
            ),
            ("EC", Some("P-256")) => (vec!["ES256"], Material::P256(point()?)),
            ("EC", Some("P-384")) => (vec!["ES384"], Material::P384(point()?)),
            ("OKP", Some("Ed25519")) => (vec!["EdDSA"], Material::Ed25519(bytes("x")?)),
            _ => return None,
        };
        algorithms.retain(|it| key["alg"].as_str().is_none_or(|only| only == *it));
        (!algorithms.is_empty()).then(|| Jwk {
            id: key["kid"].as_str().map(Into::into),
            algorithms,
            material,
        })
    }

    /// The values that `alg` may have in a token's header.
    pub fn algorithms(&self) -> &[&'static str] {
        &self.algorithms
    }

    /// Whether this key's owner has signed the message with this algorithm, which must be one of its own.
    pub fn verifies(&self, algorithm: &str, message: &[u8], signed: &[u8]) -> bool {
        let on_curve = |curve: &'static dyn VerificationAlgorithm, point| {
            UnparsedPublicKey::new(curve, point)
                .verify(message, signed)
                .is_ok()
        };
        match &self.material {
            Material::Rsa { n, e } => RSA.iter().any(|(name, padding)| {
                *name == algorithm
                    && RsaPublicKeyComponents { n, e }
                        .verify(padding, message, signed)
                        .is_ok()
            }),
            Material::P256(point) => on_curve(&signature::ECDSA_P256_SHA256_FIXED, point),
            Material::P384(point) => on_curve(&signature::ECDSA_P384_SHA384_FIXED, point),
            Material::Ed25519(point) => on_curve(&signature::ED25519, point),
        }
    }
}

/// The usable keys of a set. A malformed set has none.
pub fn usable_keys(set: &[u8]) -> Vec<Jwk> {
    let set: Value = serde_json::from_slice(set).unwrap_or_default();
    let keys = set["keys"].as_array().into_iter().flatten();
    keys.filter_map(Jwk::parse).collect()
}
