//! Decides and describes users, ACLs, quotas and the authorizer's mode.

mod acls;
pub(super) mod authorizer;
mod quotas;
mod users;

use super::space::{Budget, Refusal};
use crate::api::{Request, Response};
use crate::config::Config;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::image::{AuthorizerMode, Image, Record, SECURITY_SINCE};

/// Returns the refusal of an ACL, user or quota request that the authorizer's mode or the feature level rules out.
pub(crate) fn unavailable(image: &Image, request: &Request) -> Option<Response> {
    let refusal: Refusal = match request {
        Request::DescribeAcls(_) | Request::CreateAcls(_) | Request::DeleteAcls(_)
            if image.security().mode() == AuthorizerMode::Off =>
        {
            let why = "the authorizer is off: set authorizer.mode to log first, with `seedlog acl mode log`";
            (ErrorCode::SecurityDisabled, why.into())
        }
        Request::AlterUserScramCredentials(_) | Request::AlterClientQuotas(_)
            if image.level() < SECURITY_SINCE =>
        {
            let why =
                "users and quotas need a higher feature level: run `seedlog cluster upgrade` first";
            (ErrorCode::UnsupportedVersion, why.into())
        }
        _ => return None,
    };
    Some(request.refusal(refusal.0, &refusal.1))
}

/// Responds to DescribeAcls, DescribeClientQuotas and DescribeUserScramCredentials. `None` for any other request.
pub(crate) fn describe(image: &Image, request: &Request) -> Option<Response> {
    let security = image.security();
    let described = match request {
        Request::DescribeAcls(it) => {
            acls::describe(security, &it.filter).map(Response::DescribeAcls)
        }
        Request::DescribeClientQuotas(it) => {
            quotas::describe(security, it).map(Response::DescribeClientQuotas)
        }
        Request::DescribeUserScramCredentials(it) => Ok(Response::DescribeUserScramCredentials(
            users::describe(security, it),
        )),
        _ => return None,
    };
    let described = described.unwrap_or_else(|(error, why)| request.refusal(error, &why));
    Some(unavailable(image, request).unwrap_or(described))
}

/// Decides a request that changes ACLs, users or quotas. `None` for any other request.
pub(super) fn decide(
    budget: &mut Budget,
    image: &Image,
    config: &Config,
    request: &Request,
    random: &mut dyn FnMut() -> Uuid,
) -> Option<(Vec<Record>, Response)> {
    if let Some(refusal) = unavailable(image, request) {
        return Some((Vec::new(), refusal));
    }
    let security = image.security();
    let mut records = Vec::new();
    let decided = match request {
        Request::CreateAcls(it) => {
            acls::create(budget, security, it, &mut records).map(Response::CreateAcls)
        }
        Request::DeleteAcls(it) => {
            acls::delete(budget, security, it, &mut records).map(Response::DeleteAcls)
        }
        Request::AlterClientQuotas(it) => Ok(Response::AlterClientQuotas(quotas::alter(
            budget,
            security,
            it,
            &mut records,
        ))),
        Request::AlterUserScramCredentials(it) => {
            users::alter(budget, image, config, it, random, &mut records)
                .map(Response::AlterUserScramCredentials)
        }
        _ => return None,
    };
    Some(match decided {
        Ok(response) => (records, response),
        Err((error, why)) => (Vec::new(), request.refusal(error, &why)),
    })
}
