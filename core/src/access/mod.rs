//! Authorizes every request against the ACLs, in one place.
//!
//! Each API of [`with_apis!`](crate::with_apis) must implement [`Guarded`], or this module does not compile. Only
//! [`check`] makes a [`Permitted`], and the gateway routes nothing else. Rights are checked before existence, so a
//! hidden topic and an absent one get the same response. `docs/security.md` has the table of rights.

mod cluster;
mod dead_letters;
mod granted;
mod groups;
mod partitions;
mod rights;
mod share_groups;
mod topics;
mod transactions;

pub use dead_letters::with_setter;
pub use granted::Granted;
pub use rights::Rights;
use rights::{Guarded, REFUSED, Verdict};

use crate::api::{self, Request, Response};
use crate::error_code::ErrorCode;

/// A request without the parts that its client is not authorized for.
#[derive(Debug)]
pub struct Permitted(Request);

impl Permitted {
    pub fn into_request(self) -> Request {
        self.0
    }
}

/// The result of [`check`].
#[derive(Debug)]
pub enum Checked {
    /// The request may run.
    Permitted(Permitted),
    /// No part of the request may run, so this is its response.
    Answered(Response),
}

/// Completes the response of a checked request. The default does nothing.
#[derive(Clone, Debug, Default)]
pub struct Filter(Option<Kept>);

/// Builds the response that fails every part of the request with `error`.
fn refusal(request: &Request, error: ErrorCode) -> Response {
    let response = match request.refusal(error, REFUSED) {
        Response::Nothing => crate::group::refusal(request, error),
        response => response,
    };
    let api = request.api().name;
    debug_assert!(response != Response::Nothing, "{api} has no refusal");
    response
}

/// Removes the unauthorized parts of a request. The caller must apply the [`Filter`] to the response.
pub fn check(mut request: Request, rights: &mut Rights) -> (Checked, Filter) {
    match dispatch_check(&mut request, rights) {
        Verdict::Run(kept) => (Checked::Permitted(Permitted(request)), Filter(Some(kept))),
        Verdict::Answer(kept) => {
            let empty = Response::empty(request.api().key).unwrap_or(Response::Nothing);
            (Checked::Answered(empty), Filter(Some(kept)))
        }
        Verdict::Refuse(error) => (Checked::Answered(refusal(&request, error)), Filter(None)),
    }
}

/// Authorizes a request again on the controller, because the gateway may have used older ACLs. Returns a refusal of the
/// whole request if the client now lacks any right.
pub fn check_again(request: &Request, rights: &mut Rights) -> Option<Response> {
    if !rights.authorizer().is_enforced() {
        return None;
    }
    dispatch_check(&mut request.clone(), rights);
    Some(refusal(request, rights.first_error()?))
}

impl Filter {
    /// Adds the errors for the parts that [`check`] has removed, and removes the data that the client must not see.
    /// `rights` may have changed since the check.
    pub fn apply(self, response: &mut Response, rights: &Rights) {
        if let Some(kept) = self.0 {
            dispatch_filter(response, kept, rights);
        }
    }

    /// Whether [`check`] has removed batches from a Produce request.
    pub fn has_refused_batches(&self) -> bool {
        matches!(&self.0, Some(Kept::Produce(refused)) if !refused.is_empty())
    }
}

macro_rules! dispatch {
    (
        core { $($name:ident = $key:literal, $request:ident -> $response:ident $(, $option:ident $values:tt)*;)* }
        net $answered_by_the_connection:tt
    ) => {
        /// See [`Guarded::Kept`].
        #[derive(Clone, Debug)]
        enum Kept {
            $($name(<api::$request as Guarded>::Kept),)*
        }

        fn dispatch_check(request: &mut Request, rights: &mut Rights) -> Verdict<Kept> {
            match request {
                $(Request::$name(it) => it.check(rights).map(Kept::$name),)*
            }
        }

        fn dispatch_filter(response: &mut Response, kept: Kept, rights: &Rights) {
            match (kept, response) {
                $((Kept::$name(kept), Response::$name(it)) => api::$request::filter(it, kept, rights),)*
                // No rule has checked a response of another API.
                (_, other) => *other = Response::Nothing,
            }
        }
    };
}

crate::with_apis!(dispatch);
