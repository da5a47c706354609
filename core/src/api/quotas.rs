//! The messages for quotas (KIP-546): DescribeClientQuotas and AlterClientQuotas.

use crate::error_code::ErrorCode;
use crate::schema;

/// The entity type of a user's name.
pub const ENTITY_USER: &str = "user";
/// The entity type of a client id.
pub const ENTITY_CLIENT_ID: &str = "client-id";
/// The entity type of an IP address.
pub const ENTITY_IP: &str = "ip";

/// A [`QuotaFilter`] matches the entity of its name.
pub const MATCH_EXACT: i8 = 0;
/// It matches the default entity of its type.
pub const MATCH_DEFAULT: i8 = 1;
/// It matches every entity of its type.
pub const MATCH_ANY: i8 = 2;

schema! {
    /// DescribeClientQuotas.
    pub struct DescribeClientQuotasRequest {
        /// An entry must match all of them.
        components: Vec<QuotaFilter>;
        /// An entry must have no entity type besides theirs.
        strict: bool;
    }

    /// Selects quotas by one entity type.
    pub struct QuotaFilter {
        /// [`ENTITY_USER`], [`ENTITY_CLIENT_ID`] or [`ENTITY_IP`].
        entity_type: String;
        /// [`MATCH_EXACT`], [`MATCH_DEFAULT`] or [`MATCH_ANY`].
        match_type: i8;
        /// The name, for an exact match.
        name: Option<String>, kafka("_match");
    }

    /// The response to DescribeClientQuotas.
    pub struct DescribeClientQuotasResponse {
        unused throttle_time_ms: i32;
        /// The outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// The matching quotas. Kafka sends null with an error.
        entries: Option<Vec<QuotaEntry>> = Some(Vec::new());
    }

    /// The quotas of a user, a client id, both, or an address.
    pub struct QuotaEntry {
        /// Whose they are.
        entity: Vec<QuotaEntity>;
        /// The quotas.
        values: Vec<Quota>;
    }

    /// A user, a client id or an address. It is also part of a record of the metadata log.
    #[derive(PartialOrd, Ord)]
    pub struct QuotaEntity {
        /// [`ENTITY_USER`], [`ENTITY_CLIENT_ID`] or [`ENTITY_IP`].
        entity_type: String;
        /// Null for the default of that type.
        entity_name: Option<String>;
    }

    /// One quota.
    pub struct Quota {
        /// Such as `producer_byte_rate`.
        key: String;
        /// The bits of a double. See [`quota_rate`].
        value: u64;
    }
}

schema! {
    /// AlterClientQuotas.
    pub struct AlterClientQuotasRequest {
        /// The changes. Those of one entry take effect together.
        entries: Vec<QuotaChanges>;
        /// Only check them.
        validate_only: bool;
    }

    /// The changes for one entity.
    pub struct QuotaChanges {
        /// Whose quotas change.
        entity: Vec<QuotaEntity>;
        /// The changes.
        ops: Vec<QuotaChange>;
    }

    /// Sets or removes one quota.
    pub struct QuotaChange {
        /// Such as `producer_byte_rate`.
        key: String;
        /// The bits of a double. See [`quota_rate`].
        value: u64;
        /// Remove the quota, and ignore `value`.
        remove: bool;
    }

    /// The response to AlterClientQuotas.
    pub struct AlterClientQuotasResponse {
        unused throttle_time_ms: i32;
        /// The outcomes, in the order of the request.
        entries: Vec<QuotaAltered>;
    }

    /// The outcome for one entity.
    pub struct QuotaAltered {
        /// The outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// The entity, as the request named it.
        entity: Vec<QuotaEntity>;
    }
}

const FRACTION_BITS: u32 = 52;
const EXPONENT_BIAS: u64 = 1_023;
const LEADING_ONE: u64 = 1 << FRACTION_BITS;

/// The whole number from 1 to 2^63 that the bits of a double stand for, if they stand for one. The core has no
/// floating-point arithmetic.
pub fn quota_rate(bits: u64) -> Option<u64> {
    // The sign bit makes the exponent of a negative number too large.
    let exponent = (bits >> FRACTION_BITS).checked_sub(EXPONENT_BIAS)?;
    let significand = u128::from(bits & (LEADING_ONE - 1) | LEADING_ONE);
    let scaled = significand << Some(exponent).filter(|it| *it < 64)?;
    let rate = (scaled >> FRACTION_BITS) as u64;
    (scaled.trailing_zeros() >= FRACTION_BITS && rate <= 1 << 63).then_some(rate)
}

/// Reverses [`quota_rate`]. It drops the digits that a double cannot hold.
pub fn quota_bits(rate: u64) -> u64 {
    let Some(exponent) = rate.checked_ilog2() else {
        return 0;
    };
    let significand = ((u128::from(rate) << FRACTION_BITS) >> exponent) as u64;
    (u64::from(exponent) + EXPONENT_BIAS) << FRACTION_BITS | significand & (LEADING_ONE - 1)
}
