//! Counts client connections by address, for `max.connections.per.ip` and `max.unauthenticated.connections`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

/// Why the broker closes a connection whose [`Admitted::evicted`] has completed.
pub const EVICTED: &str = "the broker has reached max.unauthenticated.connections";

#[derive(Debug, Default)]
struct Counts {
    open: BTreeMap<IpAddr, u64>,
    /// The connections that have yet to authenticate, oldest first.
    waiting: BTreeMap<IpAddr, BTreeMap<u64, Arc<Notify>>>,
    waiting_total: u64,
    next: u64,
}

impl Counts {
    fn stop_waiting(&mut self, address: IpAddr, number: u64) -> Option<Arc<Notify>> {
        let waiting = self.waiting.get_mut(&address)?;
        let eviction = waiting.remove(&number)?;
        if waiting.is_empty() {
            self.waiting.remove(&address);
        }
        self.waiting_total -= 1;
        Some(eviction)
    }

    /// Evicts the oldest connection of the address that has most, so that a flood displaces only itself.
    fn evict(&mut self) -> Option<()> {
        let each = self.waiting.iter();
        let each =
            each.filter_map(|(at, all)| Some((all.len(), Reverse(*all.keys().next()?), *at)));
        let (_, Reverse(oldest), address) = each.max()?;
        self.stop_waiting(address, oldest).map(|it| it.notify_one())
    }
}

fn locked(counts: &Mutex<Counts>) -> MutexGuard<'_, Counts> {
    counts.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The connections of one broker, by address.
#[derive(Clone, Debug)]
pub struct Admission {
    per_address_max: u64,
    unauthenticated_max: u64,
    counts: Arc<Mutex<Counts>>,
}

impl Admission {
    /// Starts without connections.
    pub fn new(per_address_max: u64, unauthenticated_max: u64) -> Admission {
        Admission {
            per_address_max,
            unauthenticated_max,
            counts: Arc::default(),
        }
    }

    /// The number of open connections from each address.
    pub fn by_address(&self) -> Vec<(IpAddr, u64)> {
        let counts = locked(&self.counts);
        Vec::from_iter(
            counts
                .open
                .iter()
                .map(|(address, count)| (*address, *count)),
        )
    }

    /// Counts a new connection, unless its address has too many.
    pub fn admit(&self, address: IpAddr, must_authenticate: bool) -> Option<Admitted> {
        let mut counts = locked(&self.counts);
        let open = counts.open.entry(address).or_default();
        if *open >= self.per_address_max {
            return None;
        }
        *open += 1;
        counts.next += 1;
        let (number, eviction) = (counts.next, Arc::new(Notify::new()));
        if must_authenticate {
            counts
                .waiting
                .entry(address)
                .or_default()
                .insert(number, eviction.clone());
            counts.waiting_total += 1;
            if counts.waiting_total > self.unauthenticated_max {
                counts.evict();
            }
        }
        Some(Admitted {
            counts: self.counts.clone(),
            address,
            number,
            eviction,
        })
    }
}

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub struct Admitted {
    counts: Arc<Mutex<Counts>>,
    address: IpAddr,
    number: u64,
    eviction: Arc<Notify>,
}

impl Admitted {
    /// Records that the client has finished its TLS handshake and its login.
    pub fn set_authenticated(&self) {
        locked(&self.counts).stop_waiting(self.address, self.number);
    }

    /// Completes when the connection must close to make room for a newer one.
    pub async fn evicted(&self) {
        self.eviction.notified().await;
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut counts = locked(&self.counts);
        counts.stop_waiting(self.address, self.number);
        if let Some(open @ 2..) = counts.open.remove(&self.address) {
            counts.open.insert(self.address, open - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn of_equal_addresses_the_oldest_connection_that_has_not_authenticated_is_closed() {
        let admission = Admission::new(9, 2);
        let admit = |host| {
            admission
                .admit(IpAddr::from([10, 0, 0, host]), true)
                .expect("admitted")
        };
        let user = admit(3);
        user.set_authenticated();
        let [oldest, second, third] = [3, 1, 4].map(admit);
        let mut context = Context::from_waker(Waker::noop());
        let evicted = [user, oldest, second, third]
            .map(|it| pin!(it.evicted()).poll(&mut context).is_ready());
        assert_eq!(evicted, [false, true, false, false]);
    }

    #[test]
    fn a_flood_evicts_its_own_oldest_connections() {
        let admission = Admission::new(4, 3);
        let admit = |host| admission.admit(IpAddr::from([10, 0, 0, host]), true);
        let all = [1, 2, 2, 2, 2].map(|it| admit(it).expect("admitted"));
        let mut context = Context::from_waker(Waker::noop());
        let evicted = all
            .each_ref()
            .map(|it| pin!(it.evicted()).poll(&mut context).is_ready());
        assert_eq!(evicted, [false, true, true, false, false]);
        assert!(admit(2).is_none());
        drop(all);
        let counts = locked(&admission.counts);
        assert!(counts.open.is_empty() && counts.waiting.is_empty() && counts.waiting_total == 0);
    }
}
