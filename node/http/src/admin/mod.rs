//! The routes below `/v3/clusters/ID/` that list and change topics, groups, transactions, users, ACLs and quotas.
//!
//! Each change is a Kafka request with the client's rights, so the core authorizes it and the broker logs it.
//! `routes.rs` admits a change only on a listener with the option `admin`, and never from another site's page.
//! A route that Confluent's REST Proxy lacks takes its names in the body, where any text is safe.

mod acls;
mod cluster;
mod configs;
mod groups;
mod positions;
mod quotas;
mod requests;
mod topics;
mod transactions;
mod users;

use hyper::body::Body;
use hyper::Method;
use seedlog_base::logging::admin::HTTP_ADMIN_CLIENT_ID;
use seedlog_net::consumer::Isolation;

use crate::call::Call;
use crate::error::ApiError;
use crate::path::Admin;
use crate::reply::Reply;

/// A body above this size, or of an unknown size, waits for its user's other such changes.
const SMALL_BODY_BYTES: u64 = 16 << 10;

/// Refuses the parts of a change that its route would ignore. They may be meant to narrow it, or to make it a dry run.
async fn check_unused_parts(call: &mut Call, resource: Admin<'_>) -> Result<(), ApiError> {
    let is_delete = call.head.method == Method::DELETE;
    if !(is_delete && matches!(resource, Admin::Acls)) {
        call.check_parameters(&[])?;
    }
    if is_delete && !matches!(call.read_body().await?.trim_ascii(), b"" | b"null" | b"{}") {
        return Err(ApiError::invalid("a DELETE takes no body"));
    }
    Ok(())
}

pub async fn route(mut call: Call, resource: Admin<'_>) -> Result<Reply, ApiError> {
    call.client.id = HTTP_ADMIN_CLIENT_ID;
    // A reset and a trim count from the high watermark, as in Kafka's tools.
    call.client.isolation = Isolation::ReadUncommitted;
    let method = call.head.method.clone();
    // The rights depend on the body, so a user without any could otherwise fill the pool with unfinished ones.
    let is_small = (call.body.size_hint().upper()).is_some_and(|it| it <= SMALL_BODY_BYTES);
    let mut _turn = None;
    if !method.is_safe() {
        if !is_small {
            let user = &call.client.identity.principal;
            _turn = Some(call.limits.large_changes.lock(user).await);
        }
        check_unused_parts(&mut call, resource).await?;
    }
    let call = &mut call;
    match (resource, method) {
        (Admin::Topics, Method::POST) => topics::create(call).await,
        (Admin::Topics, _) => topics::list(call).await,
        (Admin::Topic(name), Method::PATCH) => topics::grow(call, name).await,
        (Admin::Topic(name), Method::DELETE) => topics::delete(call, name).await,
        (Admin::Topic(name), _) => topics::describe(call, name).await,
        (Admin::TopicConfigs(name), _) => configs::list(call, name).await,
        (Admin::TopicConfig { topic, name }, Method::PUT) => configs::set(call, topic, name).await,
        (Admin::TopicConfig { topic, name }, Method::DELETE) => {
            configs::reset(call, topic, name).await
        }
        (Admin::TopicConfig { topic, name }, _) => configs::get(call, topic, name).await,
        (Admin::AlterTopicConfigs(name), _) => configs::alter(call, name).await,
        (Admin::DeleteRecords(name), _) => topics::delete_records(call, name).await,
        (Admin::Reassignments(name), _) => cluster::reassignments(call, name).await,
        (Admin::Brokers, _) => cluster::brokers(call).await,
        (Admin::BrokerConfigs, _) => configs::list_of_brokers(call).await,
        (Admin::Groups, _) => cluster::groups(call).await,
        (Admin::ResetOffsets, _) => groups::reset(call).await,
        (Admin::DeleteGroup, _) => groups::delete(call).await,
        (Admin::AbortTransaction, _) => transactions::abort(call).await,
        (Admin::Users, _) => users::list(call).await,
        (Admin::AlterUser, _) => users::alter(call).await,
        (Admin::DeleteUser, _) => users::delete(call).await,
        (Admin::Quotas, _) => quotas::list(call).await,
        (Admin::AlterQuotas, _) => quotas::alter(call).await,
        (Admin::Acls, Method::POST) => acls::create_one(call).await,
        (Admin::Acls, Method::DELETE) => acls::delete(call).await,
        (Admin::Acls, _) => acls::list(call).await,
        (Admin::CreateAcls, _) => acls::create_batch(call).await,
        (Admin::CheckAcls, _) => acls::check(call).await,
    }
}
