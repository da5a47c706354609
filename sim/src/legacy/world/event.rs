//! What can be due at a node or at its clients.

use crate::kernel;
use crate::legacy::plan::Fault;

/// Something that will happen.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "nearly all events are the kernel's, so a box would only add an allocation"
)]
pub enum Event {
    Kernel(kernel::Event),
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
