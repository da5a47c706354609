//! The options that all runs of one command share.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug)]
pub struct Options {
    /// The application and its arguments. It is empty if the cluster only serves.
    pub command: Vec<OsString>,
    /// The shell commands that run before the application's first start, and after the verdict.
    pub before: Option<OsString>,
    pub after: Option<OsString>,
    /// The shell commands whose lines stand in for a topic's records in an expectation, by name.
    pub queries: BTreeMap<String, String>,
    /// Further variables that get the bootstrap address.
    pub variables: Vec<String>,
    /// The address that the relays and the control API bind to.
    pub host: IpAddr,
    /// The host name that clients are told.
    pub advertise: String,
    /// The first of four consecutive ports, or 0 for free ones.
    pub port: u16,
    /// The first of the schema registry's three ports, or 0 for free ones.
    pub registry_port: u16,
    /// Broker settings, as `name=value`.
    pub configs: Vec<String>,
    /// How long the application may make no progress after the faults.
    pub settle: Option<Duration>,
    pub out: Option<PathBuf>,
}
