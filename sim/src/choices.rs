//! Deterministic random numbers. Each key has its own ChaCha stream.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

/// The stream of random numbers for one key.
#[derive(Clone, Debug)]
pub struct Choices {
    rng: ChaCha8Rng,
}

impl Choices {
    /// Returns the stream named `stream` for this actor and seed.
    pub fn new(seed: u64, stream: &str, actor: u64) -> Choices {
        keyed(seed, stream, actor, 0)
    }

    /// Returns the stream for this key: the seed, the actor, the use count, and the hash of the site's name.
    pub(crate) fn of_key(words: [u64; 4]) -> Choices {
        let mut key = [0; 32];
        for (bytes, word) in key.as_chunks_mut().0.iter_mut().zip(words) {
            *bytes = word.to_le_bytes();
        }

        Choices {
            rng: ChaCha8Rng::from_seed(key),
        }
    }

    /// Draws a number below `bound`, which must not be 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        // The modulo bias is far too small for any test to notice.
        self.rng.next_u64() % bound
    }

    /// Draws a number in `low..=high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high - low + 1)
    }

    /// Returns true with probability `part / whole`.
    pub fn chance(&mut self, part: u64, whole: u64) -> bool {
        self.below(whole) < part
    }

    /// Draws one element of a slice, which must not be empty.
    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize]
    }

    /// Draws 32 bytes, such as a shard's seed.
    pub fn seed(&mut self) -> [u8; 32] {
        let mut seed = [0; 32];
        self.rng.fill_bytes(&mut seed);
        seed
    }
}

/// Returns the stream for an actor's n-th draw at a site.
pub fn keyed(seed: u64, site: &str, actor: u64, n: u64) -> Choices {
    Choices::of_key([seed, actor, n, number_of(site)])
}

/// Hashes a name, such as a file's path, into a part of a key. FNV-1a gives the same value on every platform.
pub fn number_of(name: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    name.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}
