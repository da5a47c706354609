//! Changes of the authorizer's mode, of ACLs and of users.

use seedlog_core::api::AclOperation::{All, Read};
use seedlog_core::api::AclResourceType::{Cluster, Topic};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode::{
    self, ClusterAuthorizationFailed, InvalidConfig, InvalidRequest,
};
use seedlog_core::image::AuthorizerMode;
use seedlog_core::principal::Principal;

use super::broker::{Broker, SCRAM, login};
use super::requests::*;

fn mode(broker: &Broker) -> AuthorizerMode {
    broker.driver.shards[0]
        .image()
        .expect("ready")
        .security()
        .mode()
}

fn level(level: i16) -> Request {
    let updates = vec![FeatureUpdate {
        feature: "seedlog.version".into(),
        level,
        allow_downgrade: true,
        upgrade_type: 2,
    }];
    Request::UpdateFeatures(UpdateFeaturesRequest {
        updates,
        ..Default::default()
    })
}

#[test]
fn only_a_superuser_who_has_logged_in_enters_or_leaves_enforce() {
    let mut broker = Broker::open(|_| {});
    let anonymous = broker.connect(0, Principal::ANONYMOUS);
    let a = broker.as_user("a");
    let b = broker.as_user("b");
    let rights = grant(&[allow("b", All, Cluster, CLUSTER_RESOURCE)]);
    let set = |mode| {
        configure(&[
            ("authorizer.mode", mode),
            ("super.users", "User:a;User:ANONYMOUS"),
        ])
    };
    let replace_all = Request::AlterConfigs(AlterConfigsRequest {
        resources: vec![ConfigReplacement {
            resource_type: RESOURCE_BROKER,
            ..Default::default()
        }],
        validate_only: false,
    });
    for (conn, request, error) in [
        (b, rights.clone(), ErrorCode::SecurityDisabled),
        (anonymous, set("log"), ErrorCode::None),
        (b, rights, ErrorCode::None),
        (anonymous, set("enforce"), ClusterAuthorizationFailed),
        (b, set("enforce"), ClusterAuthorizationFailed),
        (a, set("on"), InvalidConfig),
        (a, set("enforce"), ErrorCode::None),
        (b, set("log"), ClusterAuthorizationFailed),
        (
            b,
            configure(&[("super.users", "User:b")]),
            ClusterAuthorizationFailed,
        ),
        (
            a,
            configure(&[("super.users", "User:ANONYMOUS")]),
            InvalidConfig,
        ),
        (a, configure(&[("super.users", "User:*")]), InvalidConfig),
        (b, replace_all, ErrorCode::None),
        (a, level(3), ErrorCode::InvalidUpdateVersion),
    ] {
        assert_eq!(broker.error(conn, request.clone()), error, "{request:?}");
    }
    assert_eq!(mode(&broker), AuthorizerMode::Enforce);
}

#[test]
fn a_lower_level_has_no_users_and_comes_back_once_they_are_deleted() {
    let mut broker = Broker::open(|_| {});
    // Named listeners need the same level.
    broker.driver.listeners.clear();
    broker.restart();
    let conn = broker.as_user("a");
    let user = Request::AlterUserScramCredentials(password("a", "b"));
    broker.admin(user.clone());
    assert_eq!(
        broker.error(conn, level(3)),
        ErrorCode::InvalidUpdateVersion
    );
    broker.admin(delete_user("a"));
    broker.admin(level(3));
    assert_eq!(broker.error(conn, user), ErrorCode::UnsupportedVersion);
    assert_eq!(
        broker.error(conn, configure(&[("authorizer.mode", "log")])),
        InvalidConfig
    );
}

#[test]
fn only_the_broker_bootstraps_and_only_a_reset_replaces_the_password() {
    let mut broker = Broker::enforcing(|_| {});
    let request = |bootstrap| {
        Request::AlterUserScramCredentials(AlterUserScramCredentialsRequest {
            bootstrap,
            ..password("root", "new")
        })
    };
    let root = broker.as_user("root");
    assert_eq!(
        broker.error(root, request(BOOTSTRAP_RESET)),
        ClusterAuthorizationFailed
    );
    for (bootstrap, is_replaced) in [(BOOTSTRAP_ONCE, false), (BOOTSTRAP_RESET, true)] {
        broker.admin(request(bootstrap));
        assert_eq!(
            broker.try_login(login(SCRAM, "root", "new")).1.is_logged_in,
            is_replaced
        );
    }
}

#[test]
fn a_peer_port_without_a_key_rules_out_enforce() {
    let mut broker = Broker::open(|it| it.settings.has_keyless_peer_port = true);
    let conn = broker.as_user("a");
    let request = configure(&[("authorizer.mode", "enforce"), ("super.users", "User:a")]);
    assert_eq!(broker.error(conn, request), InvalidConfig);

    let mut broker = Broker::enforcing(|_| {});
    let mut configs = Vec::from_iter(broker.driver.shards.iter().map(|it| it.config().clone()));
    configs
        .iter_mut()
        .for_each(|it| it.settings.has_keyless_peer_port = true);
    broker
        .driver
        .boot(configs.into_iter().map(|it| (it, [9; 32])));
    assert!(
        broker
            .driver
            .failure()
            .is_some_and(|it| it.contains("--cluster-key-file"))
    );
}

#[test]
fn acls_are_validated_listed_and_deleted_by_filters() {
    let mut broker = Broker::enforcing(|_| {});
    let root = broker.as_user("root");
    let acl = allow("a", Read, Topic, "t");
    for bad in [
        AclBinding {
            host: "example.org".into(),
            ..acl.clone()
        },
        AclBinding {
            principal: "a".into(),
            ..acl.clone()
        },
        AclBinding {
            operation: ACL_ANY,
            ..acl.clone()
        },
        allow("a", Read, Cluster, "t"),
        allow("a", Read, Topic, ""),
    ] {
        assert_eq!(broker.error(root, grant(&[bad])), InvalidRequest);
    }
    broker.admin(grant(
        &["*", "t", "t", "t-", "t-1", "u"].map(|it| allow("a", Read, Topic, it)),
    ));
    let names = |broker: &mut Broker, filter| {
        let Response::DescribeAcls(it) =
            broker.admin(Request::DescribeAcls(DescribeAclsRequest { filter }))
        else {
            panic!()
        };
        Vec::from_iter(it.bindings().map(|it| it.resource_name)).join(" ")
    };
    let applying = AclFilter {
        resource_name: Some("t-1".into()),
        pattern_type: ACL_MATCH,
        ..Default::default()
    };
    assert_eq!(names(&mut broker, applying.clone()), "* t- t-1");
    broker.admin(Request::DeleteAcls(DeleteAclsRequest {
        filters: vec![applying],
    }));
    assert_eq!(names(&mut broker, AclFilter::default()), "t u");
}
