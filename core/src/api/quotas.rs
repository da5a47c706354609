//! The messages for quotas (KIP-546): DescribeClientQuotas and AlterClientQuotas.

use crate::error_code::ErrorCode;
use crate::schema;

/// The entity type of a user's name.
pub const ENTITY_USER: &str = "user";
/// The entity type of a client id.
pub const ENTITY_CLIENT_ID: &str = "client-id";
/// The entity type of an IP address.
pub const ENTITY_IP: &str = "ip";

/// The match type with which a [`QuotaFilter`] selects the entity of its name.
pub const MATCH_EXACT: i8 = 0;
/// The match type that selects the default entity of the filter's entity type.
pub const MATCH_DEFAULT: i8 = 1;
/// The match type that selects every entity of the filter's entity type.
pub const MATCH_ANY: i8 = 2;

schema! {
    /// The DescribeClientQuotas request.
    pub struct DescribeClientQuotasRequest {
        /// The filters. An entry must match all of them.
        components: Vec<QuotaFilter>;
        /// Whether to exclude entries that have an entity type which no filter names.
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
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The matching quotas. Kafka sends null with an error.
        entries: Option<Vec<QuotaEntry>> = Some(Vec::new());
    }

    /// The quotas of a user, a client id, both, or an address.
    pub struct QuotaEntry {
        /// The entity to which the quotas apply.
        entity: Vec<QuotaEntity>;
        /// The quotas.
        values: Vec<Quota>;
    }

    /// A user, a client id or an address. It is also part of a record of the metadata log.
    #[derive(PartialOrd, Ord)]
    pub struct QuotaEntity {
        /// [`ENTITY_USER`], [`ENTITY_CLIENT_ID`] or [`ENTITY_IP`].
        entity_type: String;
        /// The name; null for the default entity of that type.
        entity_name: Option<String>;
    }

    /// One quota.
    pub struct Quota {
        /// The quota's name, such as `producer_byte_rate`.
        key: String;
        /// The bits of a double. See [`quota_rate`].
        value: u64;
    }
}

schema! {
    /// The AlterClientQuotas request.
    pub struct AlterClientQuotasRequest {
        /// The changes, by entity. The changes of one entry take effect together.
        entries: Vec<QuotaChanges>;
        /// Whether the broker only validates the request, and changes nothing.
        validate_only: bool;
    }

    /// The changes for one entity.
    pub struct QuotaChanges {
        /// The entity whose quotas change.
        entity: Vec<QuotaEntity>;
        /// The changes.
        ops: Vec<QuotaChange>;
    }

    /// Sets or removes one quota.
    pub struct QuotaChange {
        /// The quota's name, such as `producer_byte_rate`.
        key: String;
        /// The bits of a double. See [`quota_rate`].
        value: u64;
        /// Whether to remove the quota. `value` is then ignored.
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
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The entity, as the request named it.
        entity: Vec<QuotaEntity>;
    }
}

const FRACTION_BITS: u32 = 52;
const EXPONENT_BIAS: u64 = 1_023;
const LEADING_ONE: u64 = 1 << FRACTION_BITS;

/// Converts the bits of a double to an integer. Returns `None` unless the double is a whole number from 1 to 2^63. The
/// core uses no floating-point arithmetic.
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
