//! `seedlog format`: stamps an empty data directory with a cluster id and a node id.

use std::path::PathBuf;

use clap::Args;
use seedlog_base::config::cluster_id::cluster_id;
use seedlog_base::config::node_id::node_id;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_disk::data_dir::{self, DataDir, DataDirError, stamp_of};

// A doc comment here would be taken for that of the command.
#[derive(Args, Debug)]
pub struct Format {
    /// Data directory. It must be empty or not exist.
    #[arg(long, default_value = "./seedlog-data")]
    data: PathBuf,
    /// This node's id, or a pod's name that ends in it, such as seedlog-2.
    #[arg(long, value_parser = node_id)]
    node_id: i32,
    /// Cluster id, the same on all nodes: an id in Kafka's format, or a name from which the id is derived.
    #[arg(long, allow_hyphen_values = true, value_parser = cluster_id)]
    cluster_id: Uuid,
}

impl Format {
    /// Formats the directory, unless it is already formatted for this node. Returns the message for the user.
    pub fn run(&self) -> Result<String, DataDirError> {
        let was = stamp_of(&self.data)?.map_or("is now", |_| "was already");
        let owner = Some((self.cluster_id, NodeId(self.node_id)));
        let DataDir { stamp, format, .. } = DataDir::open(&self.data, false, owner)?;
        let older = match format {
            data_dir::Format::Current => "",
            _ => "; it has format 2, which the next start migrates",
        };
        let [cluster, directory] = [stamp.cluster, stamp.directory].map(|it| it.to_base64());
        Ok(format!(
            "{} {was} formatted for node {} of cluster {cluster}, with directory id {directory}{older}",
            self.data.display(),
            self.node_id
        ))
    }
}
