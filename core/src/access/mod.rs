//! The one check of every request against the ACLs.
//!
//! Each API of [`with_apis!`](crate::with_apis) must implement [`Guarded`], or this module does not compile. Only
//! [`check`] makes a [`Permitted`], and the gateway routes nothing else. Rights are checked before existence, so a
//! hidden topic and an absent one get the same response. `docs/security.md` has the table of rights.

mod cluster;
mod granted;
mod groups;
mod partitions;
mod rights;
mod topics;
mod transactions;

pub use granted::Granted;
pub use rights::Rights;
use rights::{Guarded, Verdict, REFUSED};

use crate::api::{self, Request, Response};
use crate::error_code::ErrorCode;

/// A request without the parts that its client has no right to.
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
    /// The request runs.
    Permitted(Permitted),
    /// Nothing of it is left to run.
    Answered(Response),
}

/// Completes the response of a checked request. The default does nothing.
#[derive(Clone, Debug, Default)]
pub struct Filter(Option<Kept>);

/// The response in which everything has this error.
fn refusal(request: &Request, error: ErrorCode) -> Response {
    let response = match request.refusal(error, REFUSED) {
        Response::Nothing => crate::group::refusal(request, error),
        response => response,
    };
    let api = request.api().name;
    debug_assert!(response != Response::Nothing, "{api} has no refusal");
    response
}

/// Removes from a request what its client has no right to. The response must pass the [`Filter`].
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

/// The controller's check of a request that a gateway has permitted, possibly by older ACLs. Returns the refusal of
/// the whole request if its client now lacks any right.
pub fn check_again(request: &Request, rights: &mut Rights) -> Option<Response> {
    if !rights.authorizer().is_enforced() {
        return None;
    }
    dispatch_check(&mut request.clone(), rights);
    Some(refusal(request, rights.first_error()?))
}

impl Filter {
    /// Adds the refusals of the parts that [`check`] has removed, and removes what the client must not see by `rights`,
    /// which may have changed meanwhile.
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
