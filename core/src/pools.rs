//! Memory pools, which count the bytes that clients make a shard hold. Each kind of memory has its own bound, so that
//! one full pool does not stop the others.
//!
//! A pool grants a request while it has any free space, so a request larger than the whole pool passes too, alone
//! (Kafka's `SimpleMemoryPool`). A pool therefore holds at most its bound plus one request.
//!
//! A response pool reserves a part for small responses to clients that have read all earlier ones, because clients that
//! do not read can fill the rest. Large requests may fill only three quarters of a request pool, which leaves space for
//! small ones.

/// Bytes held of one kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pool {
    max: u64,
    held: u64,
    kept_back: u64,
    /// Takings of more than this are large, if there is a bound on what those hold.
    large_from: Option<u64>,
    /// Bytes that they hold.
    large: u64,
}

impl Pool {
    /// An empty pool.
    pub fn new(max: u64) -> Pool {
        Pool {
            max,
            held: 0,
            kept_back: 0,
            large_from: None,
            large: 0,
        }
    }

    /// An empty pool of which a quarter is kept back.
    pub fn of_responses(max: u64) -> Pool {
        Pool {
            kept_back: max / 4,
            ..Pool::new(max)
        }
    }

    /// An empty pool of which takings of more than so many bytes get three quarters.
    pub fn of_requests(max: u64, small: u64) -> Pool {
        Pool {
            large_from: Some(small),
            ..Pool::of_responses(max)
        }
    }

    /// Bytes held.
    pub fn held(&self) -> u64 {
        self.held
    }

    /// Bytes that are still to be had. A large request that is larger than its part leaves the rest all the
    /// same.
    pub fn available(&self) -> u64 {
        let large = self.large.min(self.max - self.kept_back);
        self.max.saturating_sub(self.held - self.large + large)
    }

    /// True if there is any room.
    pub fn has_space(&self) -> bool {
        self.available() > 0
    }

    /// Bytes that are still to be had without what is kept back; of requests, by large ones.
    pub fn spare(&self) -> u64 {
        match self.large_from {
            Some(_) => (self.max - self.kept_back)
                .saturating_sub(self.large)
                .min(self.available()),
            None => self.available().saturating_sub(self.kept_back),
        }
    }

    /// True if less than a sixteenth is left, or only what is kept back or for small ones: who holds some of
    /// it without moving must let go.
    pub fn is_nearly_full(&self) -> bool {
        self.spare() <= self.max / 16
    }

    /// This pool if it held so much, none of it large.
    pub fn holding(&self, held: u64) -> Pool {
        Pool {
            held,
            large: 0,
            ..*self
        }
    }

    /// Hold so much more.
    pub fn take(&mut self, bytes: u64) {
        self.held += bytes;
        self.large += self.as_large(bytes);
    }

    /// Hold so much less. Panics if that was not held: a charge given back twice is one that is
    /// missing elsewhere.
    pub fn give(&mut self, bytes: u64) {
        assert!(bytes <= self.held, "{bytes} given back of {}", self.held);
        self.held -= bytes;
        self.large -= self.as_large(bytes);
    }

    fn as_large(&self, bytes: u64) -> u64 {
        match self.large_from {
            Some(small) if bytes > small => bytes,
            _ => 0,
        }
    }
}

/// A shard's pools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pools {
    /// Requests that arrived and are not decoded yet.
    pub frames: Pool,
    /// Produce requests.
    pub produces: Pool,
    /// All other requests.
    pub requests: Pool,
    /// Fetches that wait for records.
    pub parked: Pool,
    /// Records on their way to consumers.
    pub fetches: Pool,
    /// All other answers on their way to clients: small ones.
    pub replies: Pool,
    /// Large ones, so that one of them, larger than the whole pool perhaps, keeps no small one waiting.
    pub large_replies: Pool,
}

/// Kinds of answers, each with a pool: fetched records, small ones, large ones.
pub const LANES: usize = 3;

impl Pools {
    /// The pool of one of the [`LANES`].
    pub fn responses(&mut self, lane: usize) -> &mut Pool {
        match lane {
            0 => &mut self.fetches,
            1 => &mut self.replies,
            _ => &mut self.large_replies,
        }
    }

    /// Empty pools of these bounds.
    pub fn new(limits: &crate::limits::Limits) -> Pools {
        // In memory a request is larger than its frame.
        let small = 2 * limits.small_request_bytes;
        Pools {
            frames: Pool::new(limits.frame_bytes),
            produces: Pool::of_requests(limits.produce_bytes, small),
            requests: Pool::of_requests(limits.request_bytes, small),
            parked: Pool::new(limits.parked_bytes),
            fetches: Pool::of_responses(limits.fetch_bytes),
            replies: Pool::of_responses(limits.reply_bytes / 4),
            large_replies: Pool::new(limits.reply_bytes - limits.reply_bytes / 4),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_gives_while_it_has_any_room() {
        let mut pool = Pool::new(160);
        pool.take(149);
        assert!(pool.has_space() && !pool.is_nearly_full());
        pool.take(1000);
        assert!(!pool.has_space() && pool.is_nearly_full());
        assert_eq!((pool.available(), pool.held()), (0, 1149));
        pool.give(1149);
        assert_eq!(pool.available(), 160);
    }

    #[test]
    fn a_quarter_of_a_pool_of_answers_is_kept_back() {
        let mut pool = Pool::of_responses(160);
        pool.take(109);
        assert_eq!((pool.spare(), pool.is_nearly_full()), (11, false));
        pool.take(1);
        assert_eq!((pool.spare(), pool.is_nearly_full()), (10, true));
        pool.take(10);
        assert_eq!(
            (pool.spare(), pool.available(), pool.has_space()),
            (0, 40, true)
        );
        pool.take(40);
        assert_eq!(
            (pool.spare(), pool.available(), pool.has_space()),
            (0, 0, false)
        );
    }

    #[test]
    fn large_requests_leave_room_for_small_ones_and_not_the_other_way_round() {
        let mut pool = Pool::of_requests(160, 10);
        pool.take(100);
        assert_eq!((pool.spare(), pool.is_nearly_full()), (20, false));
        pool.take(15);
        assert_eq!((pool.spare(), pool.is_nearly_full()), (5, true));
        assert_eq!(pool.available(), 45);
        pool.give(100);
        (0..10).for_each(|_| pool.take(10));
        // Small ones hold most of it: a large one still gets what is left.
        assert_eq!((pool.spare(), pool.available()), (45, 45));
        pool.take(45);
        assert_eq!((pool.spare(), pool.has_space()), (0, false));
        let mut pool = Pool::of_requests(160, 10);
        pool.take(1_000);
        assert_eq!((pool.spare(), pool.available()), (0, 40));
    }

    #[test]
    #[should_panic(expected = "given back")]
    fn what_was_not_held_cannot_be_given_back() {
        Pool::new(10).give(1);
    }
}
