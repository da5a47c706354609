//! Where choices come from: a ChaCha stream of its own for each key.

use rand_chacha::rand_core::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// A source of choices.
#[derive(Clone, Debug)]
pub struct Choices {
    rng: ChaCha8Rng,
}

impl Choices {
    /// The choices of `actor` in `stream` under `seed`.
    pub fn new(seed: u64, stream: &str, actor: u64) -> Choices {
        keyed(seed, stream, actor, 0)
    }

    /// The choices of this key: seed, actor, which use, and the number of the site.
    pub(crate) fn of_key(words: [u64; 4]) -> Choices {
        let mut key = [0; 32];
        for (bytes, word) in key.chunks_exact_mut(8).zip(words) {
            bytes.copy_from_slice(&word.to_le_bytes());
        }

        Choices {
            rng: ChaCha8Rng::from_seed(key),
        }
    }

    /// A number below `bound`, which is not 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        // The bias of a plain remainder is far below what any test here can see.
        self.rng.next_u64() % bound
    }

    /// A number in `low..=high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high - low + 1)
    }

    /// True in `part` of `whole` cases.
    pub fn chance(&mut self, part: u64, whole: u64) -> bool {
        self.below(whole) < part
    }

    /// One of these, which are not none.
    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize]
    }

    /// 32 bytes, for a shard's seed.
    pub fn seed(&mut self) -> [u8; 32] {
        let mut seed = [0; 32];
        self.rng.fill_bytes(&mut seed);
        seed
    }
}

/// The choices of the n-th use of a site by an actor.
pub fn keyed(seed: u64, site: &str, actor: u64, n: u64) -> Choices {
    Choices::of_key([seed, actor, n, number_of(site)])
}

/// A name as an actor: the path of a file, for one. FNV-1a, which stays the same everywhere.
pub fn number_of(name: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    name.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}
