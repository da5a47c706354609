//! Lists, sets and removes client quotas.

use bytesize::ByteSize;
use seedlog_client::access::names::check_quotas;
use seedlog_client::access::{quota_json, quotas_in};
use seedlog_client::response;
use seedlog_core::api::AclOperation::{AlterConfigs, DescribeConfigs};
use seedlog_core::api::*;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::requests::{self, ITEMS_MAX, change};
use crate::error::{ApiError, needs_on_cluster};
use crate::http_request::HttpRequest;
use crate::json::{List, Map, Object};
use crate::reply::{self, Reply};
use crate::scalars::unquoted;

#[derive(Clone, Copy, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "kebab-case")]
enum EntityType {
    User,
    ClientId,
    Ip,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AlterBody {
    /// A null name stands for the default.
    entity: Map<EntityType, Option<String>>,
    data: List<Object<NewQuota>, ITEMS_MAX>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewQuota {
    name: String,
    /// Only an explicit null removes a quota.
    value: Box<RawValue>,
}

impl NewQuota {
    fn into_change(self) -> Result<QuotaChange, ApiError> {
        let remove = self.value.get() == "null";
        let text = unquoted(&self.value);
        let rate = match text.parse() {
            _ if remove => Some(0),
            Ok(ByteSize(bytes)) if self.name.ends_with("byte_rate") => Some(bytes),
            _ => text.parse().ok(),
        };
        let invalid = || {
            ApiError::invalid(
                "a quota is a whole number or null, or for bytes a size such as 10MiB",
            )
        };
        Ok(QuotaChange {
            value: quota_bits(rate.ok_or_else(invalid)?),
            key: self.name,
            remove,
        })
    }
}

pub async fn list(http: &HttpRequest) -> Result<Reply, ApiError> {
    let response = http
        .client
        .call(Request::DescribeClientQuotas(Default::default()))
        .await?;
    let entries = quotas_in(response!(DescribeClientQuotas, response)).map_err(ApiError::from);
    let entries = entries.map_err(needs_on_cluster(DescribeConfigs))?;
    requests::list(
        http,
        "KafkaQuotaList",
        "quotas",
        entries.iter().flat_map(quota_json),
    )
}

pub async fn alter(http: &mut HttpRequest) -> Result<Reply, ApiError> {
    let AlterBody {
        entity: Map(entity),
        data: List(quotas),
    } = http.read_json().await?;
    let entity = entity.into_iter().map(|(kind, entity_name)| {
        let entity_type = match kind {
            EntityType::User => ENTITY_USER.into(),
            EntityType::ClientId => ENTITY_CLIENT_ID.into(),
            EntityType::Ip => ENTITY_IP.into(),
        };
        QuotaEntity {
            entity_type,
            entity_name,
        }
    });
    let ops = quotas.into_iter().map(|Object(it)| it.into_change());
    let changes = QuotaChanges {
        entity: entity.collect(),
        ops: ops.collect::<Result<_, _>>()?,
    };
    check_quotas(&changes).map_err(ApiError::invalid)?;
    let request = Request::AlterClientQuotas(AlterClientQuotasRequest {
        entries: vec![changes],
        validate_only: false,
    });
    let altered = change(http, request, "quotas").await;
    altered.map_err(needs_on_cluster(AlterConfigs))?;
    Ok(reply::no_content())
}
