//! Splits a request into one part per partition, and joins the results into one response.

pub(super) mod partial;
pub(super) mod split;
pub(super) mod validation;
