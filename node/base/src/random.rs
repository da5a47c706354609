//! Random bytes from the operating system, for ids, seeds and benchmark data.

use seedlog_core::ids::Uuid;

/// The operating system has returned no random bytes.
#[derive(Debug, thiserror::Error)]
#[error("cannot get random bytes: {0}")]
pub struct RandomError(getrandom::Error);

/// Fills `bytes` with random bytes.
pub fn fill(bytes: &mut [u8]) -> Result<(), RandomError> {
    getrandom::fill(bytes).map_err(RandomError)
}

/// Draws a random id.
pub fn uuid() -> Result<Uuid, RandomError> {
    let mut id = Uuid::ZERO;
    fill(&mut id.0).map(|()| id)
}
