//! The settings that bound the number of series.

/// The smallest unit that gets series of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Detail {
    Broker,
    Topic,
    #[default]
    Partition,
}

/// Which series a scrape has.
#[derive(Clone, Copy, Debug, Default)]
pub struct SeriesLimits {
    pub detail: Detail,
    /// The most topics, partitions, groups and committed offsets, each.
    pub items: usize,
}

impl SeriesLimits {
    /// The most items of a kind that needs this detail.
    pub fn items_at(self, needed: Detail) -> usize {
        if self.detail >= needed { self.items } else { 0 }
    }
}
