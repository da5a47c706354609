//! Deterministic randomness. A shard's seed is split into one stream per component, so that one component's draws never
//! shift another's.
//!
//! Nothing secret may come from here, because a recorded run contains the seed.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::ids::Uuid;

/// The seed of a shard's randomness. Every incarnation gets a new one.
#[derive(Clone, Copy, Debug)]
pub struct Seed(pub [u8; 32]);

/// The component that a stream of random numbers belongs to.
#[derive(Clone, Copy, Debug)]
pub enum Key {
    /// The ids of journal files and of their runs, and the key of compaction's hash.
    Storage = 1,
    /// Soft state of the metadata ledger.
    Ledger = 2,
    /// Soft state of groups.
    Groups = 3,
    /// A process's incarnation, and its election timeouts.
    Quorum = 4,
    /// Soft state of transaction coordinators.
    Transactions = 5,
}

/// The random numbers of one component.
#[derive(Clone, Debug)]
pub struct Stream(ChaCha8Rng);

impl Seed {
    /// Returns the stream of this component.
    pub fn stream(self, key: Key) -> Stream {
        self.numbered(key as u64)
    }

    /// Returns the stream for the versions of queues. It has no [`Key`], because programs may match on that enum.
    pub(crate) fn stream_of_queues(self) -> Stream {
        self.numbered(6)
    }

    /// Returns the stream for the keys of the remote store.
    pub(crate) fn stream_of_tiers(self) -> Stream {
        self.numbered(7)
    }

    fn numbered(self, number: u64) -> Stream {
        let mut rng = ChaCha8Rng::from_seed(self.0);
        rng.set_stream(number);
        Stream(rng)
    }
}

impl Stream {
    /// Returns the next random number.
    pub fn number(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Derives an independent stream, for a part of this component.
    pub fn split(&mut self) -> Stream {
        let mut seed = [0; 32];
        self.0.fill_bytes(&mut seed);
        Stream(ChaCha8Rng::from_seed(seed))
    }

    /// Returns a random id.
    pub fn uuid(&mut self) -> Uuid {
        let mut id = [0; 16];
        self.0.fill_bytes(&mut id);
        Uuid(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_machine_draws_for_itself() {
        let seed = Seed([7; 32]);
        let draws = |key| {
            let mut stream = seed.stream(key);
            [stream.number(), stream.number()]
        };
        assert_eq!(draws(Key::Storage), draws(Key::Storage));
        assert_ne!(draws(Key::Storage), draws(Key::Ledger));
    }
}
