//! Parses `--cluster-id`, which is either an id in Kafka's base64 format or a name from which an id is derived.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use seedlog_core::ids::Uuid;
use sha2::{Digest, Sha256};

/// Takes an id in Kafka's form as it is, and hashes any other text.
pub fn cluster_id(text: &str) -> Result<Uuid, &'static str> {
    let decoded = BASE64_URL_SAFE_NO_PAD.decode(text).ok();
    let hash = Sha256::digest(text);
    let id = decoded.and_then(|bytes| bytes.try_into().ok());
    let id = Uuid(id.unwrap_or(std::array::from_fn(|at| hash[at])));
    if text.is_empty() || id.is_zero() {
        Err("the cluster id must not be empty or all zeroes")
    } else {
        Ok(id)
    }
}

/// Says which id a name stands for, because only the id is stored and shown. Returns `None` for an id.
pub fn explain(text: &str) -> Option<String> {
    let id = cluster_id(text).ok()?.to_base64();
    (id != text).then(|| {
        format!(
            "the cluster name '{text}' maps to the id {id}, which clients and commands show; \
             --cluster-id accepts either"
        )
    })
}
