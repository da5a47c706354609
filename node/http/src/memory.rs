//! The pool that bounds the memory of request bodies and of unsent responses.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use seedlog_base::config::pools::size_within;
use seedlog_core::principal::Principal;
use tokio::sync::{Mutex, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore};

use super::error::ApiError;

const POOL_BYTES: usize = 128 << 20;
/// The pool shrinks with the memory, but it always holds the largest body.
const POOL_BYTES_MIN: usize = 32 << 20;
/// A response up to this size is not charged, so that a full pool can still be reported. Each connection has one.
const SMALL_BYTES: usize = 4 << 10;

#[derive(Clone)]
pub struct Pool {
    free: Arc<Semaphore>,
    /// Responses leave this much to bodies, so that stalled readers stop no producer. It is a quarter.
    reserved: usize,
}

/// Bytes of the pool. Dropping it returns them.
#[derive(Default)]
pub struct Charge(Option<OwnedSemaphorePermit>);

struct Charged {
    bytes: Vec<u8>,
    _charge: Charge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Charge {
    /// Keeps the charge until the socket has taken these bytes.
    pub fn attach(self, bytes: Vec<u8>) -> Bytes {
        Bytes::from_owner(Charged {
            bytes,
            _charge: self,
        })
    }
}

/// One lock for each user, so that a user's requests take their share of the pool one at a time.
#[derive(Default)]
pub struct UserLocks(RefCell<BTreeMap<Principal, Weak<Mutex<()>>>>);

impl UserLocks {
    pub async fn lock(&self, user: &Principal) -> OwnedMutexGuard<()> {
        let lock = {
            let mut all = self.0.borrow_mut();
            all.retain(|_, it| it.strong_count() > 0);
            let lock = all.get(user).and_then(Weak::upgrade).unwrap_or_default();
            all.insert(user.clone(), Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }
}

fn full() -> ApiError {
    ApiError::unavailable("the memory for HTTP requests and responses is in use")
}

impl Pool {
    pub fn within(memory_limit: u64) -> Pool {
        let bytes = POOL_BYTES_MIN.max(size_within(memory_limit, POOL_BYTES as u64) as usize);
        Pool {
            free: Arc::new(Semaphore::new(bytes)),
            reserved: bytes / 4,
        }
    }

    /// Adds to a charge. It never waits, because a waiting request would hold what others need to finish.
    pub fn take(&self, charge: &mut Charge, bytes: usize) -> Result<(), ApiError> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);

        let permit = self
            .free
            .clone()
            .try_acquire_many_owned(bytes)
            .map_err(|_| full())?;
        match &mut charge.0 {
            Some(held) => held.merge(permit),
            None => charge.0 = Some(permit),
        }
        Ok(())
    }

    /// Charges the bytes of a response until the socket has taken them.
    pub fn hold(&self, mut bytes: Vec<u8>) -> Result<Bytes, ApiError> {
        bytes.shrink_to_fit();
        if bytes.len() <= SMALL_BYTES {
            return Ok(bytes.into());
        }
        // A response that is larger than its part of the pool goes out alone.
        let charged = bytes.len().min(3 * self.reserved);
        if self.free.available_permits() < self.reserved + charged {
            return Err(full());
        }
        let mut charge = Charge::default();
        self.take(&mut charge, charged)?;
        Ok(charge.attach(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body::{BYTES_MAX, COPIES};

    #[test]
    fn a_small_pool_holds_one_of_the_largest_bodies_or_responses() {
        let pool = Pool::within(256 << 20);
        let mut charge = Charge::default();
        let taken = [(); 2].map(|()| pool.take(&mut charge, COPIES * BYTES_MAX).is_ok());
        assert_eq!(taken, [true, false]);
        drop(charge);
        let held = [(); 2].map(|()| pool.hold(vec![0; 2 * POOL_BYTES_MIN]));
        assert_eq!(held.map(|it| it.is_ok()), [true, false]);
    }
}
