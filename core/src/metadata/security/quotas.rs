//! Changes and describes quotas (Kafka's `ClientQuotaControlManager.java`).

use core::net::IpAddr;
use std::collections::BTreeSet;

use crate::api::*;
use crate::error_code::ErrorCode;
use crate::image::quotas::quota_bytes;
use crate::image::quote::Quote;
use crate::image::{QuotaKind, QuotaRecord, Record, Security};
use crate::limits::CLIENT_ID_CHARS;
use crate::metadata::space::{Budget, Refusal, doubled, invalid_request, split};
use crate::principal::USER_NAME_MAX;

const IP_ALONE: &str = "an ip cannot be combined with a user or a client-id";

/// Normalises an IP address to the form in which the broker prints a client's address.
fn canonical_ip(name: &str) -> Option<String> {
    Some(name.parse::<IpAddr>().ok()?.to_canonical().to_string())
}

fn checked_name(entity: &QuotaEntity) -> Result<Option<String>, Refusal> {
    let why = match (&entity.entity_type[..], &entity.entity_name) {
        (ENTITY_USER | ENTITY_CLIENT_ID | ENTITY_IP, None) => return Ok(None),
        (ENTITY_IP, Some(name)) => match canonical_ip(name) {
            None => format!("'{}' is not an IP address", Quote(name)),
            address => return Ok(address),
        },
        (ENTITY_USER, Some(name)) if !(1..=USER_NAME_MAX).contains(&name.len()) => {
            format!("a user's name has 1 to {USER_NAME_MAX} bytes")
        }
        // Client ids are truncated, so a longer id would share its quota with all others that have the same prefix.
        (ENTITY_CLIENT_ID, Some(name)) if !(1..CLIENT_ID_CHARS).contains(&name.chars().count()) => {
            format!(
                "a client id with a quota has 1 to {} characters",
                CLIENT_ID_CHARS - 1
            )
        }
        (ENTITY_USER | ENTITY_CLIENT_ID, name) => return Ok(name.clone()),
        (other, _) => format!(
            "'{}' is not an entity type: use user, client-id or ip",
            Quote(other)
        ),
    };
    Err(invalid_request(why))
}

/// Validates an entity, and returns it in the sorted, normalised form of a record.
fn checked_entity(parts: &[QuotaEntity]) -> Result<Vec<QuotaEntity>, Refusal> {
    if parts.is_empty() || !doubled(parts.iter().map(|it| &it.entity_type)).is_empty() {
        return Err(invalid_request(
            "an entity needs a type, and each type at most once",
        ));
    }
    if parts.len() > 1 && parts.iter().any(|it| it.entity_type == ENTITY_IP) {
        return Err(invalid_request(IP_ALONE));
    }
    let mut entity = Vec::new();
    for part in parts {
        entity.push(QuotaEntity {
            entity_name: checked_name(part)?,
            entity_type: part.entity_type.clone(),
        });
    }
    entity.sort();
    Ok(entity)
}

/// Returns the record after these changes.
fn changed(mut record: QuotaRecord, ops: &[QuotaChange]) -> Result<QuotaRecord, Refusal> {
    if !doubled(ops.iter().map(|it| &it.key)).is_empty() {
        return Err(invalid_request("a quota is named twice"));
    }
    let is_ip = record.entity.iter().any(|it| it.entity_type == ENTITY_IP);
    for op in ops {
        let rate = match (
            QuotaKind::ALL.into_iter().find(|it| it.key() == op.key),
            is_ip,
        ) {
            (Some(QuotaKind::Produce), false) => &mut record.produce_rate,
            (Some(QuotaKind::Fetch), false) => &mut record.fetch_rate,
            (Some(QuotaKind::Connections), true) => &mut record.connection_rate,
            _ => {
                return Err(invalid_request(format!(
                    "quota '{}' is not supported for this entity: a user or client-id takes producer_byte_rate and consumer_byte_rate, and an ip connection_creation_rate",
                    Quote(&op.key)
                )));
            }
        };
        let wanted = if op.remove {
            Some(0)
        } else {
            quota_rate(op.value)
        };
        *rate = wanted
            .ok_or_else(|| invalid_request(format!("{} must be a whole number above 0", op.key)))?;
    }
    Ok(record)
}

pub fn alter(
    budget: &mut Budget,
    security: &Security,
    request: &AlterClientQuotasRequest,
    records: &mut Vec<Record>,
) -> AlterClientQuotasResponse {
    let entities = request.entries.iter().map(|it| checked_entity(&it.entity));
    let twice = doubled(entities.flatten());
    let mut alter_one = |entry: &QuotaChanges| {
        let entity = checked_entity(&entry.entity)?;
        if twice.contains(&entity) {
            return Err(invalid_request("the entity is named twice"));
        }
        let stored = security.quotas().all().get(&entity);
        let before = stored.cloned().unwrap_or(QuotaRecord {
            entity,
            ..QuotaRecord::default()
        });
        let after = changed(before.clone(), &entry.ops)?;
        if after != before {
            budget.change(stored.map_or(0, quota_bytes), quota_bytes(&after))?;
            records.extend((!request.validate_only).then_some(Record::Quota(after)));
        }
        Ok(())
    };
    let entries = request.entries.iter().map(|entry| {
        let (error, error_message) = split(alter_one(entry));
        QuotaAltered {
            error,
            error_message,
            entity: entry.entity.clone(),
        }
    });
    AlterClientQuotasResponse {
        entries: entries.collect(),
    }
}

fn check_filters(filters: &[QuotaFilter]) -> Result<(), Refusal> {
    let mut types = BTreeSet::new();
    for it in filters {
        if it.entity_type.is_empty() || !types.insert(&it.entity_type[..]) {
            return Err(invalid_request(
                "a filter needs a type, and each type at most once",
            ));
        }
        if ![ENTITY_USER, ENTITY_CLIENT_ID, ENTITY_IP].contains(&&it.entity_type[..]) {
            let why = format!("'{}' is not an entity type", Quote(&it.entity_type));
            return Err((ErrorCode::UnsupportedVersion, why));
        }
        if !matches!(
            (it.match_type, &it.name),
            (MATCH_EXACT, Some(_)) | (MATCH_DEFAULT | MATCH_ANY, None)
        ) {
            return Err(invalid_request(
                "an exact match needs a name, and no other match takes one",
            ));
        }
    }
    if types.len() > 1 && types.contains(ENTITY_IP) {
        return Err(invalid_request(IP_ALONE));
    }
    Ok(())
}

pub fn describe(
    security: &Security,
    request: &DescribeClientQuotasRequest,
) -> Result<DescribeClientQuotasResponse, Refusal> {
    let filters = &request.components;
    check_filters(filters)?;
    let names = Vec::from_iter(filters.iter().map(|it| {
        let address = it.name.as_deref().filter(|_| it.entity_type == ENTITY_IP);
        address.and_then(canonical_ip).or(it.name.clone())
    }));
    let matches = |record: &&QuotaRecord| {
        let has = |(filter, name): (&QuotaFilter, &Option<String>)| {
            let mut parts = record.entity.iter();
            let part = parts.find(|it| it.entity_type == filter.entity_type);
            part.is_some_and(|it| filter.match_type == MATCH_ANY || it.entity_name == *name)
        };
        filters.iter().zip(&names).all(has)
            && (!request.strict || record.entity.len() == filters.len())
    };
    let entries = security.quota_records().filter(matches).map(|record| {
        let values = QuotaKind::ALL.into_iter().filter_map(|kind| {
            Some(Quota {
                key: kind.key().into(),
                value: quota_bits(kind.rate_in(record)?),
            })
        });
        QuotaEntry {
            entity: record.entity.clone(),
            values: values.collect(),
        }
    });
    Ok(DescribeClientQuotasResponse {
        entries: Some(entries.collect()),
        ..DescribeClientQuotasResponse::default()
    })
}
