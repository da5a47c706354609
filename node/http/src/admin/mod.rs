//! The routes below `/v3/clusters/ID/` that list and change topics, groups, transactions, users, ACLs and quotas.
//!
//! Each change is a Kafka request with the client's rights, so the core authorizes it and the broker logs it.
//! `routes.rs` admits a change only on a listener with the option `admin`, and never from another site's page.
//! A route that Confluent's REST Proxy lacks takes its names in the body, where any text is safe.

mod acls;
mod groups;
mod positions;
mod quotas;
mod requests;
mod topics;
mod transactions;
mod users;

use hyper::Method;
use seedlog_base::logging::admin::HTTP_ADMIN_CLIENT_ID;
use seedlog_net::consumer::Isolation;

use crate::call::Call;
use crate::error::ApiError;
use crate::path::Admin;
use crate::reply::Reply;

pub async fn route(mut call: Call, resource: Admin<'_>) -> Result<Reply, ApiError> {
    call.client.id = HTTP_ADMIN_CLIENT_ID;
    // A reset and a trim count from the high watermark, as in Kafka's tools.
    call.client.isolation = Isolation::ReadUncommitted;
    let method = call.head.method.clone();
    let call = &mut call;
    match (resource, method) {
        (Admin::Topics, Method::POST) => topics::create(call).await,
        (Admin::Topics, _) => topics::list(call).await,
        (Admin::Topic(name), Method::PATCH) => topics::grow(call, name).await,
        (Admin::Topic(name), Method::DELETE) => topics::delete(call, name).await,
        (Admin::Topic(name), _) => topics::describe(call, name).await,
        (Admin::TopicConfigs(name), _) => topics::configs(call, name).await,
        (Admin::AlterTopicConfigs(name), _) => topics::alter_configs(call, name).await,
        (Admin::DeleteRecords(name), _) => topics::delete_records(call, name).await,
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
