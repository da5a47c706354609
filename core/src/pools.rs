//! Memory pools, which count the bytes that clients make a shard hold. Each kind of memory has its own bound, so that
//! one full pool does not stop the others.
//!
//! A pool grants a request while it has any free space, so a request larger than the whole pool passes too, alone
//! (Kafka's `SimpleMemoryPool`). A pool therefore holds at most its bound plus one request.
//!
//! A response pool reserves a part for small responses to clients that have read all earlier ones, because clients that
//! do not read can fill the rest. Large requests may fill only three quarters of a request pool, which leaves space for
//! small ones.

/// Counts the bytes of one kind of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pool {
    max: u64,
    held: u64,
    kept_back: u64,
    /// In a request pool, a request above this size is large.
    large_from: Option<u64>,
    /// The bytes that large requests hold.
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

    /// An empty pool that reserves a quarter.
    pub fn of_responses(max: u64) -> Pool {
        Pool {
            kept_back: max / 4,
            ..Pool::new(max)
        }
    }

    /// An empty pool in which requests above `small` bytes get three quarters.
    pub fn of_requests(max: u64, small: u64) -> Pool {
        Pool {
            large_from: Some(small),
            ..Pool::of_responses(max)
        }
    }

    /// The bound, in bytes.
    pub fn max(&self) -> u64 {
        self.max
    }

    /// Bytes held.
    pub fn held(&self) -> u64 {
        self.held
    }

    /// The free bytes. An oversized large request counts only with the large requests' share.
    #[inline]
    pub fn available(&self) -> u64 {
        let large = self.large.min(self.max - self.kept_back);
        self.max.saturating_sub(self.held - self.large + large)
    }

    /// Whether any byte is free.
    #[inline]
    pub fn has_space(&self) -> bool {
        self.available() > 0
    }

    /// The free bytes outside the reserve. In a request pool, those that large requests may take.
    #[inline]
    pub fn spare(&self) -> u64 {
        match self.large_from {
            Some(_) => (self.max - self.kept_back)
                .saturating_sub(self.large)
                .min(self.available()),
            None => self.available().saturating_sub(self.kept_back),
        }
    }

    /// Whether at most a sixteenth is spare. Connections that hold some of it and stall are then closed.
    #[inline]
    pub fn is_nearly_full(&self) -> bool {
        self.spare() <= self.max / 16
    }

    /// A copy of this pool that holds `held` bytes, none of them large.
    pub fn holding(&self, held: u64) -> Pool {
        Pool {
            held,
            large: 0,
            ..*self
        }
    }

    /// Charges bytes to the pool.
    pub fn take(&mut self, bytes: u64) {
        self.held += bytes;
        self.large += self.as_large(bytes);
    }

    /// Releases bytes. Panics if they were not held, because a double release would hide a leak.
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
    /// Requests that have arrived and are not decoded.
    pub frames: Pool,
    /// Produce requests.
    pub produces: Pool,
    /// All other requests.
    pub requests: Pool,
    /// Parked requests.
    pub parked: Pool,
    /// Records on their way to consumers.
    pub fetches: Pool,
    /// Other responses on their way to clients, if they are small.
    pub replies: Pool,
    /// Large responses. One can exceed the whole pool, and must not hold up small ones.
    pub large_replies: Pool,
}

/// The number of response classes, each with a pool: fetches, small responses and large responses.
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
        // Small responses hold most of the pool, and a large one still gets the rest.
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
