//! The quotas of a cluster, and which of them applies to a client.

use core::net::IpAddr;
use std::collections::BTreeMap;

use super::security_records::QuotaRecord;
use crate::api::{ENTITY_CLIENT_ID, ENTITY_IP, ENTITY_USER, QuotaEntity};

/// What a quota limits, per second and broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaKind {
    /// The bytes of produced records.
    Produce,
    /// The bytes of fetched records.
    Fetch,
    /// New connections.
    Connections,
}

impl QuotaKind {
    /// All kinds.
    pub const ALL: [QuotaKind; 3] = [QuotaKind::Produce, QuotaKind::Fetch, QuotaKind::Connections];

    /// Returns Kafka's name for this quota.
    pub fn key(self) -> &'static str {
        match self {
            QuotaKind::Produce => "producer_byte_rate",
            QuotaKind::Fetch => "consumer_byte_rate",
            QuotaKind::Connections => "connection_creation_rate",
        }
    }

    /// Returns the rate of this kind in `record`, if it is set.
    pub fn rate_in(self, record: &QuotaRecord) -> Option<u64> {
        let rate = match self {
            QuotaKind::Produce => record.produce_rate,
            QuotaKind::Fetch => record.fetch_rate,
            QuotaKind::Connections => record.connection_rate,
        };
        (rate > 0).then_some(rate)
    }
}

/// Names the token bucket that the clients with these values share on one broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaBucket {
    /// The kind of quota.
    pub kind: QuotaKind,
    /// The rate per second. It is part of the name, so a changed quota starts a new bucket, without the old debt.
    pub rate: u64,
    /// The user's name, unless all users share the bucket.
    pub user: Option<String>,
    /// The client id, unless all client ids share the bucket. For connections, the address.
    pub client: Option<String>,
}

/// All quotas.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quotas {
    by_entity: BTreeMap<Vec<QuotaEntity>, QuotaRecord>,
    bytes: u64,
}

/// Returns the approximate bytes of a quota's record in a batch. A record that sets no rate is not stored.
pub fn quota_bytes(record: &QuotaRecord) -> u64 {
    let names = record.entity.iter().flat_map(|it| &it.entity_name);
    80 + names.map(|it| it.len() as u64).sum::<u64>()
}

/// One part of an entity: absent, the default, or a name.
type Part<'a> = Option<Option<&'a str>>;

fn entity_of<const N: usize>(parts: [(&str, Part); N]) -> Vec<QuotaEntity> {
    let parts = parts.into_iter().filter_map(|(kind, part)| {
        Some(QuotaEntity {
            entity_type: kind.into(),
            entity_name: part?.map(String::from),
        })
    });
    parts.collect()
}

impl Quotas {
    pub const NONE: Quotas = Quotas {
        by_entity: BTreeMap::new(),
        bytes: 0,
    };

    pub fn set(&mut self, record: &QuotaRecord) {
        let before = self.by_entity.remove(&record.entity);
        self.bytes -= before.as_ref().map_or(0, quota_bytes);
        if QuotaKind::ALL.iter().any(|it| it.rate_in(record).is_some()) {
            self.bytes += quota_bytes(record);
            self.by_entity.insert(record.entity.clone(), record.clone());
        }
    }

    pub fn all(&self) -> &BTreeMap<Vec<QuotaEntity>, QuotaRecord> {
        &self.by_entity
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The bucket of the most specific quota for this client, in Kafka's order of eight matches.
    pub fn of_client(&self, kind: QuotaKind, user: &str, client_id: &str) -> Option<QuotaBucket> {
        let parts = |name| [Some(Some(name)), Some(None), None];
        let mut matches = parts(user)
            .into_iter()
            .flat_map(|it| parts(client_id).map(|id| (it, id)));
        matches.find_map(|(of_user, of_client)| {
            let entity = entity_of([(ENTITY_CLIENT_ID, of_client), (ENTITY_USER, of_user)]);
            Some(QuotaBucket {
                kind,
                rate: kind.rate_in(self.by_entity.get(&entity)?)?,
                user: of_user.map(|_| user.into()),
                client: of_client.map(|_| client_id.into()),
            })
        })
    }

    /// The bucket for the new connections from this address.
    pub fn of_address(&self, address: IpAddr) -> Option<QuotaBucket> {
        let kind = QuotaKind::Connections;
        let address = address.to_string();
        let of = |name| self.by_entity.get(&entity_of([(ENTITY_IP, Some(name))]));
        Some(QuotaBucket {
            kind,
            rate: kind.rate_in(of(Some(&address)).or_else(|| of(None))?)?,
            user: None,
            client: Some(address),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_quota_applies() {
        let user = Some(Some("u"));
        let id = Some(Some("c"));
        let default = Some(None);
        let order = [
            (user, id),
            (user, default),
            (user, None),
            (default, id),
            (default, default),
            (default, None),
            (None, id),
            (None, default),
        ];
        let mut quotas = Quotas::default();
        assert_eq!(quotas.of_client(QuotaKind::Fetch, "u", "c"), None);
        for (fetch_rate, (user, id)) in (1..).zip(order.into_iter().rev()) {
            quotas.set(&QuotaRecord {
                entity: entity_of([(ENTITY_CLIENT_ID, id), (ENTITY_USER, user)]),
                fetch_rate,
                ..QuotaRecord::default()
            });
            let wanted = QuotaBucket {
                kind: QuotaKind::Fetch,
                rate: fetch_rate,
                user: user.map(|_| "u".into()),
                client: id.map(|_| "c".into()),
            };
            assert_eq!(quotas.of_client(QuotaKind::Fetch, "u", "c"), Some(wanted));
        }
        assert_eq!(quotas.of_client(QuotaKind::Produce, "u", "c"), None);
    }
}
