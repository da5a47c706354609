//! The web console: the files in `assets/`, and the routes under `/ui/api/` that give them their data.
//!
//! Each route makes Kafka requests with the viewer's rights (`survey.rs`). Only the console's own pages use these
//! routes, so their JSON may change in any release. Searches and changes use the API's documented routes.
//! Offsets are strings, because JavaScript rounds above 2^53.

mod access;
mod assets;
mod broker;
mod cluster;
mod groups;
mod map;
mod partition;
mod survey;
mod topics;
mod transactions;

use tokio::sync::Semaphore;

use super::error::ApiError;
use super::http_request::HttpRequest;
use super::reply::Reply;
use survey::Survey;

pub use assets::asset;

/// The most routes that hold the state of all partitions or groups at the same time. That is outside the pool.
const SURVEYS_MAX: usize = 8;

pub struct Console {
    surveys: Semaphore,
}

impl Default for Console {
    fn default() -> Console {
        Console {
            surveys: Semaphore::new(SURVEYS_MAX),
        }
    }
}

impl Console {
    /// Serves the path below `/ui/api/`.
    pub async fn route(&self, http: &HttpRequest, path: &[&str]) -> Result<Reply, ApiError> {
        // The list of brokers is small, and must not wait behind the others.
        let _turn = match path {
            ["cluster"] => None,
            _ => self.surveys.acquire().await.ok(),
        };
        let survey = &Survey::new(&http.client);
        let text = |name| {
            http.parameter::<String>(name, "text")
                .map(Option::unwrap_or_default)
        };
        let number = |name| http.number(name).map(Option::unwrap_or_default);
        let mut body = match *path {
            ["cluster"] => cluster::brokers(survey, http).await?,
            ["broker"] => broker::one(survey, number("id")?).await?,
            ["map"] => map::page(survey, &text("filter")?, number("page")? as usize).await?,
            ["topics"] => topics::list(survey).await?,
            ["topic"] => topics::one(survey, &text("name")?).await?,
            ["partition"] => partition::why(survey, &text("topic")?, number("index")?).await?,
            ["groups"] => groups::list(survey, &text("filter")?, &text("topic")?).await?,
            ["group"] => groups::one(survey, &text("id")?).await?,
            ["transactions"] => transactions::open(survey, &text("filter")?).await?,
            ["access"] => access::all(survey).await,
            _ => return Err(ApiError::new(404, "the console has no such route")),
        };
        body["missing"] = survey.missing();
        http.json(&body)
    }
}
