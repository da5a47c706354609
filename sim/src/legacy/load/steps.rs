//! What the admin client does next.

/// One operation on the topic.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Make it.
    Create(Flaw),
    /// Give it so many partitions.
    Grow(u32),
    /// Remove it.
    Remove,
    /// Send one record of so many bytes to a partition.
    Send(u32, u64, usize),
    /// Read a partition from its beginning.
    Read(u32),
    /// Ask for its metadata.
    Describe,
    /// Ask for its metadata, and have it made if it is not there.
    Ask,
    /// Make the shared topic of this name, or remove it.
    Share(usize, bool),
}

/// What is wrong with a request to make a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// Nothing.
    No,
    /// It is only to be looked at.
    OnlyLook,
    /// No partition.
    NoPartition,
    /// Two replicas on one broker.
    TwoReplicas,
    /// A config that is no number.
    Config,
}
