//! What one event can reach: its node, that node's cluster, and the queue. No other node is within reach, so
//! whatever passes between two nodes has to be an event.

use seedlog_core::config::Knobs;

use super::cluster::{Cluster, Progress};
use super::event::Event;
use super::node::Node;
use crate::draws::Draws;
use crate::kernel;
use crate::kernel::queue::Queue;
use crate::kernel::trace::Trace;
use crate::legacy::check::history::History;
use crate::legacy::check::watch::Watch;
use crate::legacy::load::client::Client;
use crate::legacy::plan::Plan;
use crate::legacy::report::Report;
use crate::legacy::trace::stray::Stray;

/// A planted divergence keeps to the plan until then.
const STRAY_FROM_US: u64 = 500_000;

/// How plans are run: what is planted, and who judges.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub knobs: Knobs,
    pub watch: Watch,
    /// The run ends with the first rule that breaks.
    pub first_only: bool,
    /// A planted divergence.
    pub stray: Option<Stray>,
}

/// The world as one node has it, for the time of one event.
pub struct View<'a> {
    pub settings: &'a Settings,
    pub now_us: u64,
    pub node: &'a mut Node,
    pub plan: &'a Plan,
    pub clients: &'a mut [Client],
    pub history: &'a mut History,
    pub progress: &'a mut Progress,
    pub draws: &'a mut Draws,
    pub trace: &'a mut Trace,
    pub report: &'a mut Report,
    queue: &'a mut Queue<(usize, Event)>,
}

impl<'a> View<'a> {
    /// That of this node, which is of this cluster.
    pub fn new(
        settings: &'a Settings,
        queue: &'a mut Queue<(usize, Event)>,
        node: &'a mut Node,
        cluster: &'a mut Cluster,
    ) -> View<'a> {
        View {
            settings,
            now_us: cluster.now_us,
            node,
            plan: &cluster.plan,
            clients: &mut cluster.clients,
            history: &mut cluster.history,
            progress: &mut cluster.progress,
            draws: &mut cluster.draws,
            trace: &mut cluster.trace,
            report: &mut cluster.report,
            queue,
        }
    }

    /// This happens here at that time, or now if that is over.
    pub fn at(&mut self, time_us: u64, event: Event) {
        self.queue
            .push(time_us.max(self.now_us), (self.node.place, event));
    }

    /// What is yet to happen here, in order.
    pub fn all_events(&self) -> impl Iterator<Item = &Event> {
        let own = self.queue.iter().filter(|(of, _)| *of == self.node.place);
        own.map(|(_, event)| event)
    }

    /// Take the operations that this node's disk would have ended by then.
    pub fn take_disk_events(&mut self, until_us: u64) -> Vec<Event> {
        let taken = self.queue.take(|at_us, (of, event)| {
            *of == self.node.place
                && at_us <= until_us
                && matches!(event, Event::Kernel(kernel::Event::Disk { .. }))
        });
        taken.into_iter().map(|(_, event)| event).collect()
    }

    /// This divergence is planted, and its time has come.
    pub fn diverges(&self, stray: Stray) -> bool {
        self.settings.stray == Some(stray) && self.now_us > STRAY_FROM_US
    }
}
