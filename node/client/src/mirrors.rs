//! Asks a broker which topics are mirrors. It describes their mark only to a client that names it.

use seedlog_core::api::{
    ConfigQuery, DescribeConfigsRequest, DescribedConfig, RESOURCE_TOPIC, Request,
};
use seedlog_core::image::{MIRROR_SOURCE, MirrorSource};

pub fn marks_request(topics: impl IntoIterator<Item = impl Into<String>>) -> Request {
    let resources = topics.into_iter().map(|it| ConfigQuery {
        resource_type: RESOURCE_TOPIC,
        resource_name: it.into(),
        keys: Some(vec![MIRROR_SOURCE.into()]),
    });
    Request::DescribeConfigs(DescribeConfigsRequest {
        resources: resources.collect(),
        ..DescribeConfigsRequest::default()
    })
}

/// Returns what a topic with these configs copies, if it is a mirror.
pub fn mark_in(configs: &[DescribedConfig]) -> Option<MirrorSource> {
    let mark = configs.iter().find(|it| it.name == MIRROR_SOURCE)?;
    MirrorSource::parse(mark.value.as_deref()?).ok()
}
