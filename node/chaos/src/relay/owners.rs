//! Finds the instance of the command that has opened a connection.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs;

use rustix::process::Pid;
use seedlog_base::os::IS_PORTABLE;
use tokio::net::TcpStream;

use crate::guard::descendants;

#[derive(Debug, Default)]
pub struct Owners {
    /// The guard of each instance's latest process.
    guards: RefCell<BTreeMap<usize, Pid>>,
    has_found_any: Cell<bool>,
}

/// Returns the inode of the socket at the other end of a connection on this machine.
fn peer_inode(stream: &TcpStream) -> Option<String> {
    let ends = [stream.peer_addr().ok()?, stream.local_addr().ok()?];
    let [local, remote] = ends.map(|it| format!(":{:04X}", it.port()));
    // Java connects to an IPv4 address with an IPv6 socket.
    ["/proc/net/tcp", "/proc/net/tcp6"].iter().find_map(|path| {
        fs::read_to_string(path).ok()?.lines().find_map(|line| {
            let fields = Vec::from_iter(line.split_whitespace());
            let inode = *fields.get(9).filter(|it| **it != "0")?;
            (fields[1].ends_with(&local) && fields[2].ends_with(&remote)).then(|| inode.into())
        })
    })
}

fn has_open(pid: Pid, file: &str) -> bool {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", pid.as_raw_pid()));
    let mut descriptors = descriptors.into_iter().flatten().flatten();
    descriptors.any(|it| fs::read_link(it.path()).is_ok_and(|it| it.as_os_str() == file))
}

impl Owners {
    pub fn set(&self, instance: usize, guard: Pid) {
        self.guards.borrow_mut().insert(instance, guard);
    }

    /// A connection that no instance has open counts as the first one's.
    pub fn instance_at(&self, stream: &TcpStream) -> usize {
        let guards = self.guards.borrow();
        let socket = (guards.len() > 1 && !IS_PORTABLE)
            .then(|| peer_inode(stream))
            .flatten();
        let owner = socket.and_then(|inode| {
            let file = format!("socket:[{inode}]");
            let owns = |guard: Pid| descendants(guard).into_iter().any(|it| has_open(it, &file));
            guards.iter().find(|it| owns(*it.1))
        });
        self.has_found_any
            .set(self.has_found_any.get() || owner.is_some());
        owner.map_or(0, |it| *it.0)
    }

    /// Whether several instances run, and no connection could be traced to one. Containers hide their sockets, and
    /// macOS has no `/proc`.
    pub fn are_unknown(&self) -> bool {
        self.guards.borrow().len() > 1 && !self.has_found_any.get()
    }
}
