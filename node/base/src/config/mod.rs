//! The configuration of a broker: settings, listeners, and the cluster's id and key.
//!
//! This module validates values. `node/cli/src/arguments/` collects them from flags, variables and files.

pub mod bootstrap_user;
pub mod cluster_id;
pub mod cluster_key;
pub mod encoding;
pub mod file;
pub mod http;
pub mod jwks;
pub mod listeners;
pub mod node_id;
mod pkcs12;
pub mod pools;
pub mod settings;
pub mod store;
pub mod suggest;
pub mod tls;
pub mod units;
