//! Logins and sessions.

use seedlog_core::api::*;
use seedlog_core::contract::{AuditEvent, CloseReason};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::planted::Bug;
use seedlog_core::principal::Principal;
use seedlog_core::sasl::{ClientLogin, Mechanism};

use super::broker::{Broker, SCRAM, finds, login};
use super::requests::*;

fn token(broker: &Broker, user: &str, left_ms: i64) -> ClientLogin {
    login(
        Mechanism::OAuthBearer,
        "",
        &format!("{user},{}", broker.driver.now.wall_ms + left_ms),
    )
}

#[test]
fn a_wrong_password_and_an_unknown_user_are_told_the_same() {
    let mut broker = Broker::enforcing(|_| {});
    for mechanism in &Mechanism::ALL[..3] {
        let (conn, response) = broker.try_login(login(*mechanism, "root", "secret"));
        assert!(response.is_logged_in && response.session_lifetime_ms == 0);
        assert_eq!(broker.principal(conn), Some("User:root"));
        broker.audit();
        let [wrong, unknown] = ["root", "hunter2"].map(|user| {
            let (conn, response) = broker.try_login(login(*mechanism, user, "hunter2"));
            assert_eq!(broker.closed(conn), Some(CloseReason::LoginFailed));
            response
        });
        assert_eq!(
            (wrong.error, &wrong),
            (ErrorCode::SaslAuthenticationFailed, &unknown)
        );
        let audit = broker.audit();
        assert!(matches!(
            &audit[..],
            [
                AuditEvent::LoginFailed { user: Some(_), .. },
                AuditEvent::LoginFailed { user: None, .. }
            ]
        ));
        assert!(!format!("{audit:?}").contains("hunter2"));
    }
}

#[test]
fn a_connection_without_a_login_is_not_served_and_does_not_stay() {
    let mut broker = Broker::open(|_| {});
    let [eager, silent] = [(); 2].map(|()| broker.connect(1, Principal::ANONYMOUS));
    let ids = [metadata(None), produce("t", 1, 1)].map(|it| broker.driver.queue(eager, it, 1));
    broker.driver.run();
    assert_eq!(broker.closed(eager), Some(CloseReason::NotLoggedIn));
    assert!(
        ids.iter()
            .all(|it| broker.driver.take_response(*it).is_none())
    );
    let fetched = broker.admin(Request::Fetch(fetch("t", 0, 0)));
    assert!(
        format!("{fetched:?}").contains("high_watermark: 0"),
        "{fetched:?}"
    );
    assert_eq!(
        (broker.closed(silent), broker.principal(silent)),
        (None, None)
    );
    (0..120).for_each(|_| broker.driver.stop_for(90));
    assert_eq!(broker.closed(silent), Some(CloseReason::LoginTimeout));
}

#[test]
fn a_listener_without_sasl_says_so_and_goes_on() {
    let mut broker = Broker::open(|_| {});
    let conn = broker.connect(0, Principal::ANONYMOUS);
    for key in [17, 36] {
        let request = Request::empty(key).expect("an API");
        assert_eq!(broker.error(conn, request), ErrorCode::IllegalSaslState);
    }
    assert_eq!(broker.error(conn, metadata(None)), ErrorCode::None);
}

#[test]
fn a_token_must_be_genuine_current_and_of_a_user() {
    let mut broker = Broker::open(|_| {});
    let (_, response) = broker.try_login(token(&broker, "a", -20_000));
    assert_eq!(response.session_lifetime_ms, 10_000, "the skew is 30 s");
    for (user, left_ms) in [("a", -30_000), ("ANONYMOUS", 9_000), ("*", 9_000)] {
        let (_, response) = broker.try_login(token(&broker, user, left_ms));
        assert_eq!(
            response.error,
            ErrorCode::SaslAuthenticationFailed,
            "{user}"
        );
    }
    let (_, response) = broker.try_login(login(Mechanism::OAuthBearer, "", "a"));
    assert_eq!(response.error, ErrorCode::SaslAuthenticationFailed);
}

#[test]
fn a_session_ends_unless_it_is_renewed() {
    finds(Bug::EndedSessionGoesOn, |mut broker| {
        let [renewed, ended] = [(); 2].map(|()| broker.try_login(token(&broker, "a", 0)).0);
        broker.driver.stop_for(25_000);
        assert!(broker.log_in(renewed, token(&broker, "a", 0)).is_logged_in);
        broker.driver.stop_for(6_000);
        assert_eq!(broker.error(renewed, metadata(None)), ErrorCode::None);
        broker.driver.queue(ended, metadata(None), 1);
        broker.driver.run();
        broker.closed(ended) == Some(CloseReason::SessionExpired)
    });
}

#[test]
fn a_renewal_keeps_user_and_mechanism_and_is_rare() {
    finds(Bug::RenewalChangesPrincipal, |mut broker| {
        let [early, other_way, other_user] =
            [(); 3].map(|()| broker.try_login(token(&broker, "a", 0)).0);
        assert!(!broker.log_in(early, token(&broker, "a", 0)).is_logged_in);
        broker.driver.stop_for(1_000);
        assert!(
            !broker
                .log_in(other_way, login(SCRAM, "root", "secret"))
                .is_logged_in
        );
        !broker
            .log_in(other_user, token(&broker, "b", 0))
            .is_logged_in
    });
}

#[test]
fn a_renewal_is_small_and_a_waiting_login_holds_no_pool() {
    let mut broker = Broker::open(|_| {});
    let (conn, _) = broker.try_login(token(&broker, "a", 0));
    broker.driver.stop_for(1_000);
    let huge = broker.log_in(conn, token(&broker, &"a".repeat(64 << 10), 0));
    assert!(
        huge.error_message
            .is_some_and(|it| it.contains("SASL message is too long"))
    );

    let conn = broker.connect(1, Principal::ANONYMOUS);
    broker.call(
        conn,
        Request::SaslHandshake(SaslHandshakeRequest {
            mechanism: "PLAIN".into(),
        }),
    );
    let request = Request::SaslAuthenticate(SaslAuthenticateRequest {
        auth_bytes: "\0a\0b".into(),
    });
    broker.driver.queue(conn, request, 60_000);
    broker.driver.run();
    let shard = &broker.driver.shards[broker.driver.shard_of(conn)];
    assert_eq!(
        (broker.driver.logins.len(), shard.pools().requests.held()),
        (1, 0)
    );
}

#[test]
fn a_fetch_waits_no_longer_than_its_session() {
    let mut broker = Broker::open(|_| {});
    let (conn, _) = broker.try_login(token(&broker, "a", 0));
    let parked = broker
        .driver
        .queue(conn, Request::Fetch(fetch("t", 0, 300_000)), 1);
    broker.driver.run();
    assert_eq!(broker.driver.take_response(parked), None);
    broker.driver.stop_for(30_000);
    assert!(broker.driver.take_response(parked).is_some());
}

#[test]
fn an_authorization_id_may_only_repeat_the_user() {
    finds(Bug::AuthorizationIdBelieved, |mut broker| {
        let logins = [
            login(SCRAM, "root", "secret"),
            login(Mechanism::Plain, "root", "secret"),
            token(&broker, "root", 0),
        ];
        logins.into_iter().all(|it| {
            let [own, other] = ["root", "b"].map(|id| {
                let login = ClientLogin {
                    authorization_id: Some(id.into()),
                    ..it.clone()
                };
                broker.try_login(login).1.is_logged_in
            });
            own && !other
        })
    });
}

#[test]
fn deleting_a_user_closes_its_connections_and_a_new_password_does_not() {
    let mut broker = Broker::enforcing(|_| {});
    let set = |it| Request::AlterUserScramCredentials(password("a", it));
    broker.admin(set("one"));
    let conns = [(); 2].map(|()| broker.try_login(login(SCRAM, "a", "one")).0);
    broker.admin(set("two"));
    assert_eq!(conns.map(|it| broker.closed(it)), [None; 2]);
    assert!(!broker.try_login(login(SCRAM, "a", "one")).1.is_logged_in);
    // One shard hears of the deletion only together with the next user of that name.
    broker.driver.stall_link(2, 1);
    let admins = [(); 4].map(|()| broker.connect(0, Principal::BROKER));
    let admins = admins.into_iter().filter(|it| it % 2 == 0);
    for (conn, request) in admins.zip([delete_user("a"), set("three")]) {
        broker.driver.queue(conn, request, 1);
        broker.driver.run();
    }
    broker.driver.resume_link();
    assert_eq!(
        conns.map(|it| broker.closed(it)),
        [Some(CloseReason::UserDeleted); 2]
    );
}

#[test]
fn no_request_prints_its_secret() {
    let login = Request::SaslAuthenticate(SaslAuthenticateRequest {
        auth_bytes: "hunter2".into(),
    });
    let requests = [
        login,
        Request::AlterUserScramCredentials(password("a", "b")),
    ];
    assert_eq!(
        format!("{requests:?}"),
        "[SaslAuthenticate(..), AlterUserScramCredentials(..)]"
    );
}

#[test]
fn a_full_pool_closes_an_unauthenticated_client_before_a_larger_and_older_holder() {
    let mut broker = Broker::open(|it| it.limits.frame_bytes = 100_000);
    let (user, _) = broker.try_login(token(&broker, "a", 0));
    let new = [(); 2].map(|()| broker.connect(1, Principal::ANONYMOUS));
    let shard = broker.driver.shard_of(user);
    let other = new
        .into_iter()
        .find(|it| broker.driver.shard_of(*it) == shard);
    let other = other.expect("connections alternate between the shards");
    for (conn, bytes) in [(user, 60_000), (other, 50_000)] {
        let conn = seedlog_core::ids::ConnId(conn);
        let whole = false;
        let input = seedlog_core::contract::Input::Receiving { conn, bytes, whole };
        broker.driver.inputs.push_back((shard, input));
        broker.driver.run();
        broker.driver.stop_for(1);
    }
    (0..10).for_each(|_| broker.driver.stop_for(100));
    assert_eq!(
        [user, other].map(|it| broker.closed(it)),
        [None, Some(CloseReason::StalledRequest)]
    );
}
