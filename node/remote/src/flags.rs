//! The flags that name a remote store, for the broker and for `seedlog tier`.

use std::path::PathBuf;

use clap::{Args, ValueEnum, ValueHint};
use seedlog_base::config::store::StoreError;

/// Where the credentials for a bucket come from. Each source reads its provider's usual environment variables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Credentials {
    Key,
    WebIdentity,
    Container,
    Instance,
}

#[derive(Args, Clone, Debug, Default)]
pub struct RemoteFlags {
    /// The store for tiered topics: an existing directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or
    /// az://CONTAINER/PREFIX. All nodes must use the same.
    #[arg(long, value_name = "STORE", value_hint = ValueHint::AnyPath)]
    pub remote_store: Option<String>,
    /// Where the credentials for a bucket come from: a key in the provider's environment variables, a web identity token,
    /// the container's agent, or the instance's metadata service.
    #[arg(long, value_name = "SOURCE")]
    pub remote_credentials: Option<Credentials>,
    /// The URL of the bucket's service, in place of the provider's own.
    #[arg(long, value_name = "URL")]
    pub remote_endpoint: Option<String>,
    /// The certificate authorities to trust for that service, in place of the system's.
    #[arg(long, value_name = "FILE")]
    pub remote_ca: Option<PathBuf>,
    /// Allow a --remote-endpoint with plain HTTP that is not on loopback.
    #[arg(long)]
    pub remote_insecure: bool,
}

/// The store cannot be used. No message quotes a URL or a variable's value, which may hold a secret.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("{0}")]
    Flags(String),
    #[error(transparent)]
    Authorities(#[from] StoreError),
    #[error("--remote-store: {0}")]
    Library(#[from] object_store::Error),
}

impl OpenError {
    pub(crate) fn flags(text: impl Into<String>) -> OpenError {
        OpenError::Flags(text.into())
    }
}

impl RemoteFlags {
    /// The first flag that is given and that only a bucket takes.
    pub(crate) fn bucket_flag(&self) -> Option<&'static str> {
        let flags = [
            ("--remote-credentials", self.remote_credentials.is_some()),
            ("--remote-endpoint", self.remote_endpoint.is_some()),
            ("--remote-ca", self.remote_ca.is_some()),
            ("--remote-insecure", self.remote_insecure),
        ];
        flags.into_iter().find(|it| it.1).map(|it| it.0)
    }
}
