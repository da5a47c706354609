//! Describes a broker's client connections for its page in the console.
//!
//! Kafka's protocol has no request for them. So the console asks any broker for the config [`CONFIG`], which needs
//! DESCRIBE_CONFIGS on the cluster. Only proxied requests get that config.

use std::cmp::Reverse;
use std::sync::Arc;

use seedlog_core::api::{DescribedConfig, RESOURCE_BROKER, Request, Response};
use seedlog_core::error_code::ErrorCode;
use serde_json::{Value, json};

use crate::admission::Admission;
use crate::permit::ConnectionCounts;

pub const CONFIG: &str = "seedlog.connections";
const ADDRESSES_MAX: usize = 100;

#[derive(Debug)]
pub struct Connections {
    /// The names of the listeners, in the order of their counts.
    pub listeners: Vec<String>,
    pub counts: Arc<ConnectionCounts>,
    pub admission: Admission,
}

/// Whether a request asks for [`CONFIG`] alone.
pub fn is_wanted_by(request: &Request) -> bool {
    let Request::DescribeConfigs(request) = request else {
        return false;
    };
    matches!(&request.resources[..], [only] if only.resource_type == RESOURCE_BROKER
        && only.keys.as_ref().is_some_and(|it| it == &[CONFIG]))
}

impl Connections {
    /// Adds [`CONFIG`] to the response, unless the core has refused the request. `limit` is `max.connections`.
    pub fn fill_in(&self, response: &mut Response, limit: usize) {
        let Response::DescribeConfigs(response) = response else {
            return;
        };
        for result in &mut response.results {
            if result.error == ErrorCode::None {
                result.configs.push(DescribedConfig {
                    name: CONFIG.into(),
                    value: Some(self.to_json(limit).to_string()),
                    ..DescribedConfig::default()
                });
            }
        }
    }

    fn to_json(&self, limit: usize) -> Value {
        let listeners = self.listeners.iter().enumerate();
        let listeners =
            listeners.map(|(nth, name)| json!({"name": name, "count": self.counts.of(nth)}));
        let mut addresses = self.admission.by_address();
        addresses.sort_by_key(|(_, count)| Reverse(*count));
        let busiest = addresses.iter().take(ADDRESSES_MAX);
        let busiest =
            busiest.map(|(address, count)| json!({"name": address.to_string(), "count": count}));
        json!({
            "count": self.counts.total(),
            "limit": limit,
            "listeners": Value::from_iter(listeners),
            "addresses": Value::from_iter(busiest),
        })
    }
}
