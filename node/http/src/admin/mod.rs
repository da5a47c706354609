//! The routes below `/v3/clusters/ID/` that list and change topics, groups, transactions, users, ACLs and quotas.
//!
//! Each change is a Kafka request with the client's rights, so the core authorizes it and the broker logs it.
//! `routes.rs` admits a change only on a listener with the option `admin`, and never from another site's page.
//! A route that Confluent's REST Proxy lacks takes its names in the body, where any text is safe.

mod acls;
mod cluster;
mod configs;
mod dead_letters;
mod groups;
mod positions;
mod quotas;
mod requests;
mod topics;
mod transactions;
mod users;

use hyper::Method;
use hyper::body::Body;
use seedlog_base::logging::admin::HTTP_ADMIN_CLIENT_ID;
use seedlog_net::consumer::Isolation;

use crate::error::ApiError;
use crate::http_request::HttpRequest;
use crate::path::Admin;
use crate::reply::Reply;

/// A body above this size, or of an unknown size, waits for its user's other such changes.
const SMALL_BODY_BYTES: u64 = 16 << 10;

/// Refuses the parts of a change that its route would ignore. They may be meant to narrow it, or to make it a dry run.
async fn check_unused_parts(http: &mut HttpRequest, resource: Admin<'_>) -> Result<(), ApiError> {
    let is_delete = http.head.method == Method::DELETE;
    if !(is_delete && matches!(resource, Admin::Acls)) {
        http.check_parameters(&[])?;
    }
    if is_delete && !matches!(http.read_body().await?.trim_ascii(), b"" | b"null" | b"{}") {
        return Err(ApiError::invalid("a DELETE takes no body"));
    }
    Ok(())
}

pub async fn route(mut http: HttpRequest, resource: Admin<'_>) -> Result<Reply, ApiError> {
    http.client.id = HTTP_ADMIN_CLIENT_ID;
    // A reset and a trim count from the high watermark, as in Kafka's tools.
    http.client.isolation = Isolation::ReadUncommitted;
    let method = http.head.method.clone();
    // The rights depend on the body, so a user without any could otherwise fill the pool with unfinished ones.
    let is_small = (http.body.size_hint().upper()).is_some_and(|it| it <= SMALL_BODY_BYTES);
    let mut _turn = None;
    if !method.is_safe() {
        if !is_small {
            let user = &http.client.identity.principal;
            _turn = Some(http.limits.large_changes.lock(user).await);
        }
        check_unused_parts(&mut http, resource).await?;
    }
    let http = &mut http;
    match (resource, method) {
        (Admin::Topics, Method::POST) => topics::create(http).await,
        (Admin::Topics, _) => topics::list(http).await,
        (Admin::Topic(name), Method::PATCH) => topics::grow(http, name).await,
        (Admin::Topic(name), Method::DELETE) => topics::delete(http, name).await,
        (Admin::Topic(name), _) => topics::describe(http, name).await,
        (Admin::TopicConfigs(name), _) => configs::list(http, name).await,
        (Admin::TopicConfig { topic, name }, Method::PUT) => configs::set(http, topic, name).await,
        (Admin::TopicConfig { topic, name }, Method::DELETE) => {
            configs::reset(http, topic, name).await
        }
        (Admin::TopicConfig { topic, name }, _) => configs::get(http, topic, name).await,
        (Admin::AlterTopicConfigs(name), _) => configs::alter(http, name).await,
        (Admin::DeleteRecords(name), _) => topics::delete_records(http, name).await,
        (Admin::Reassignments(name), _) => cluster::reassignments(http, name).await,
        (Admin::Brokers, _) => cluster::brokers(http).await,
        (Admin::BrokerConfigs, _) => configs::list_of_brokers(http).await,
        (Admin::Groups, _) => cluster::groups(http).await,
        (Admin::ResetOffsets, _) => groups::reset(http).await,
        (Admin::ResendDeadLetters, _) => dead_letters::resend(http).await,
        (Admin::DeleteGroup, _) => groups::delete(http).await,
        (Admin::AbortTransaction, _) => transactions::abort(http).await,
        (Admin::Users, _) => users::list(http).await,
        (Admin::AlterUser, _) => users::alter(http).await,
        (Admin::DeleteUser, _) => users::delete(http).await,
        (Admin::Quotas, _) => quotas::list(http).await,
        (Admin::AlterQuotas, _) => quotas::alter(http).await,
        (Admin::Acls, Method::POST) => acls::create_one(http).await,
        (Admin::Acls, Method::DELETE) => acls::delete(http).await,
        (Admin::Acls, _) => acls::list(http).await,
        (Admin::CreateAcls, _) => acls::create_batch(http).await,
        (Admin::CheckAcls, _) => acls::check(http).await,
    }
}
