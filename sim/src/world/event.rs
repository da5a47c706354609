//! What can be due at a node or at its clients.

use seedlog_core::contract::Input;
use seedlog_core::disk::DiskOp;
use seedlog_core::ids::ConnId;
use seedlog_core::work::WorkJob;

use crate::plan::Fault;

/// Something that will happen.
#[derive(Clone, Debug)]
pub enum Event {
    Turn {
        life: u64,
        shard: usize,
    },
    Timer {
        life: u64,
        shard: usize,
        at: u64,
    },
    Disk {
        life: u64,
        shard: usize,
        op: DiskOp,
    },
    Neighbour {
        life: u64,
        shard: usize,
        input: Input,
    },
    Work {
        life: u64,
        shard: usize,
        job: WorkJob,
    },
    ToServer {
        conn: ConnId,
    },
    ToClient {
        conn: ConnId,
    },
    /// The broker's end notices that nobody is at the other one.
    LinkDies {
        conn: ConnId,
    },
    Act {
        client: usize,
    },
    /// The newest request of a client should have been answered.
    Timeout {
        client: usize,
    },
    Fault(Fault),
    DiskFreed,
    FolderMended,
    ClockPutRight,
    Ending,
    Rest,
    /// Clients come back after hours.
    Resume,
    /// A clean stop must be over, and its answers have arrived.
    Stopped {
        life: u64,
    },
    Restart,
}
