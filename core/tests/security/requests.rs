//! Builds the requests of these tests, and reads the outcomes in their responses.

use seedlog_core::api::*;
use seedlog_core::batch::{BatchSpec, build_batch};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::sasl::ScramHash;

pub fn named(name: &str) -> TopicRef {
    TopicRef {
        name: name.into(),
        ..Default::default()
    }
}

/// An ACL for every host. A name that ends in `-` is a prefix.
pub fn allow(
    user: &str,
    operation: AclOperation,
    resource: AclResourceType,
    name: &str,
) -> AclBinding {
    AclBinding {
        resource_type: resource.code(),
        resource_name: name.into(),
        pattern_type: 3 + i8::from(name.ends_with('-')),
        principal: format!("User:{user}"),
        host: "*".into(),
        operation: operation.code(),
        permission_type: AclPermission::Allow.code(),
    }
}

pub fn deny(acl: AclBinding) -> AclBinding {
    AclBinding {
        permission_type: AclPermission::Deny.code(),
        ..acl
    }
}

pub fn grant(acls: &[AclBinding]) -> Request {
    Request::CreateAcls(CreateAclsRequest {
        creations: acls.to_vec(),
    })
}

/// Deletes all ACLs of a user.
pub fn revoke(user: &str) -> Request {
    let filters = vec![AclFilter {
        principal: Some(format!("User:{user}")),
        ..Default::default()
    }];
    Request::DeleteAcls(DeleteAclsRequest { filters })
}

pub fn password(user: &str, password: &str) -> AlterUserScramCredentialsRequest {
    let upsertions = ScramHash::ALL.map(|hash| CredentialUpsertion {
        name: user.into(),
        mechanism: hash.code(),
        iterations: 4_096,
        salt: "salt".into(),
        salted_password: hash
            .salted_password(password.as_bytes(), b"salt", 4_096)
            .expose()
            .to_vec()
            .into(),
    });
    AlterUserScramCredentialsRequest {
        upsertions: upsertions.into(),
        ..Default::default()
    }
}

pub fn delete_user(user: &str) -> Request {
    let deletions = ScramHash::ALL.map(|it| CredentialDeletion {
        name: user.into(),
        mechanism: it.code(),
    });
    Request::AlterUserScramCredentials(AlterUserScramCredentialsRequest {
        deletions: deletions.into(),
        ..Default::default()
    })
}

/// Sets configs of all brokers.
pub fn configure(configs: &[(&str, &str)]) -> Request {
    let configs = configs.iter().map(|(name, value)| ConfigChange {
        name: name.to_string(),
        operation: OPERATION_SET,
        value: Some(value.to_string()),
    });
    let resources = vec![ConfigChanges {
        resource_type: RESOURCE_BROKER,
        resource_name: String::new(),
        configs: configs.collect(),
    }];
    Request::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    })
}

pub fn quota(entity_type: &str, name: Option<&str>, key: &str, rate: f64) -> Request {
    let entity = vec![QuotaEntity {
        entity_type: entity_type.into(),
        entity_name: name.map(String::from),
    }];
    let ops = vec![QuotaChange {
        key: key.into(),
        value: rate.to_bits(),
        remove: false,
    }];
    Request::AlterClientQuotas(AlterClientQuotasRequest {
        entries: vec![QuotaChanges { entity, ops }],
        validate_only: false,
    })
}

pub fn create(name: &str) -> Request {
    let topics = vec![NewTopic {
        name: name.into(),
        partitions: 1,
        replication_factor: 1,
        ..Default::default()
    }];
    Request::CreateTopics(CreateTopicsRequest {
        topics,
        ..Default::default()
    })
}

pub fn metadata(names: Option<&[&str]>) -> Request {
    let topics = names.map(|it| it.iter().map(|it| named(it).into()).collect());
    Request::Metadata(MetadataRequest {
        topics,
        allow_auto_topic_creation: false,
        ..Default::default()
    })
}

pub fn produce(topic: &str, acks: i16, bytes: usize) -> Request {
    let records = Some(build_batch(
        BatchSpec::plain(1_700_000_000_000),
        &[(None, &vec![7; bytes])],
    ));
    let topics = vec![TopicProduce::new(
        named(topic),
        vec![PartitionProduce { index: 0, records }],
    )];
    Request::Produce(ProduceRequest {
        acks,
        topics,
        ..Default::default()
    })
}

pub fn fetch(topic: &str, fetch_offset: i64, max_wait_ms: i32) -> FetchRequest {
    let max_bytes = 1 << 20;
    let partitions = vec![PartitionFetch {
        fetch_offset,
        max_bytes,
        ..Default::default()
    }];
    FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes,
        topics: vec![TopicFetch::new(named(topic), partitions)],
        ..Default::default()
    }
}

/// The first error in a response, in the order of its fields.
pub fn error_of(response: &Response) -> ErrorCode {
    let text = format!("{response:?}");
    let names = text
        .split(" error: ")
        .skip(1)
        .filter_map(|it| it.split([',', ' ']).next());
    let mut codes = names.filter_map(|name| {
        (-1..200)
            .filter_map(ErrorCode::from_code)
            .find(|it| format!("{it:?}") == name)
    });
    codes.find(|it| *it != ErrorCode::None).unwrap_or_default()
}
