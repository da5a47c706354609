//! Handles ApiVersions, the one request that does not need the core.

use seedlog_core::api::table::{APIS, Api, ApiRequest};
use seedlog_core::api::*;
use seedlog_core::codec::{Malformed, Reader, Wire, Writer};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::{
    FEATURE, LEVEL, SHARE_FEATURE, SHARE_GROUPS_SINCE, TRANSACTION_FEATURE, TRANSACTIONS_SINCE,
};

/// The cluster's finalized level of [`FEATURE`], and the metadata offset that it was read at. `None` outside a cluster.
pub type Finalized = Option<(i16, i64)>;

/// Reads the body of an ApiVersions request, and writes the body of its response.
pub fn api_versions(
    reader: &mut Reader,
    writer: &mut Writer,
    level: Finalized,
) -> Result<(), Malformed> {
    let request = ApiVersionsRequest::read(reader)?;
    let names = [
        request.client_software_name,
        request.client_software_version,
    ];
    if !request.is_named || names.iter().all(|name| is_client_name(name)) {
        with_features(ranges(ErrorCode::None, &APIS), reader.version(), level).write(writer)
    } else {
        ranges(ErrorCode::InvalidRequest, &[]).write(writer)
    }
    Ok(())
}

/// Builds the version 0 response to an ApiVersions of an unsupported version (KIP-511).
pub fn unsupported_version() -> ApiVersionsResponse {
    ranges(ErrorCode::UnsupportedVersion, &[ApiVersionsRequest::API])
}

fn ranges(error: ErrorCode, apis: &[Api]) -> ApiVersionsResponse {
    let range = |api: &Api| ApiRange {
        key: api.key,
        min: api.advertised_min,
        max: api.max,
    };
    let apis = apis.iter().map(range).collect();
    ApiVersionsResponse {
        error,
        apis,
        ..ApiVersionsResponse::default()
    }
}

/// Adds the features. `group.version` 1 is the consumer protocol, and `transaction.version` 2 is KIP-890's protocol.
/// Clients before version 4 cannot read a range that begins at 0 (KAFKA-17011).
fn with_features(
    mut response: ApiVersionsResponse,
    version: i16,
    level: Finalized,
) -> ApiVersionsResponse {
    let own = level.map(|(level, _)| (FEATURE, 1, LEVEL, level));
    let has_transactions = level.is_some_and(|(level, _)| level >= TRANSACTIONS_SINCE);
    let transactions = has_transactions.then_some((TRANSACTION_FEATURE, 0, 2, 2));
    // Version 2 adds dead letters, whose configs are complete one level later.
    let share = level.map_or(0, |(level, _)| (level - SHARE_GROUPS_SINCE + 1).min(2));
    let share = (share > 0).then_some((SHARE_FEATURE, 0, share, share));
    let features = [Some(("group.version", 0, 1, 1)), own, share, transactions];
    for (name, min_version, max_version, level) in features.into_iter().flatten() {
        let supported = SupportedFeature {
            name: name.into(),
            min_version,
            max_version,
        };
        response
            .supported_features
            .extend((version >= 4 || min_version > 0).then_some(supported));
        response.finalized_features.push(FinalizedFeature {
            name: name.into(),
            max_version_level: level,
            min_version_level: level,
        });
    }
    response.finalized_features_epoch = level.map_or(0, |(_, offset)| offset);
    response
}

/// Whether a name has only letters, digits, '.' and '-', with a letter or digit at both ends (KIP-511,
/// `ApiVersionsRequest.isValid`). The names appear in metrics.
fn is_client_name(name: &str) -> bool {
    let name = name.as_bytes();
    let outer = |c: &u8| c.is_ascii_alphanumeric();
    let inner = |c: &u8| outer(c) || matches!(c, b'.' | b'-');
    name.first().is_some_and(outer) && name.last().is_some_and(outer) && name.iter().all(inner)
}
