//! The control API, by which a test strikes, heals and asks for the report.
//!
//! Every path begins with a random token, so that no web page and no other user can reach the API.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;

use hyper::body::{Body, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::spawn_local;

use crate::error::ChaosError;
use crate::faults::Source;
use crate::relay::accept;
use crate::story::{Line, parse_lines};
use crate::supervisor::Supervisor;

const BODY_BYTES_MAX: usize = 64 << 10;
const JSON: &str = "application/json";

type Reply = Response<String>;

fn reply(status: StatusCode, content_type: &'static str, body: String) -> Reply {
    let mut reply = Response::new(body);
    *reply.status_mut() = status;
    reply
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
}

fn json_reply(status: StatusCode, body: Value) -> Reply {
    reply(status, JSON, format!("{body}\n"))
}

pub async fn serve(supervisor: Rc<Supervisor>, listener: TcpListener, token: String) {
    let prefix = Rc::<str>::from(format!("/{token}"));
    loop {
        let (stream, supervisor, prefix) =
            (accept(&listener).await, supervisor.clone(), prefix.clone());
        let service = service_fn(move |request| {
            let (supervisor, prefix) = (supervisor.clone(), prefix.clone());
            async move {
                let failed = |error: ChaosError| {
                    let is_usage = matches!(error, ChaosError::Usage(_));
                    let status = if is_usage {
                        StatusCode::BAD_REQUEST
                    } else {
                        StatusCode::CONFLICT
                    };
                    json_reply(status, json!({ "error": error.to_string() }))
                };
                Ok::<_, Infallible>(
                    respond(&supervisor, &prefix, request)
                        .await
                        .unwrap_or_else(failed),
                )
            }
        });
        // A broken connection concerns only its client.
        spawn_local(
            http1::Builder::new()
                .half_close(true)
                .serve_connection(TokioIo::new(stream), service),
        );
    }
}

async fn respond(
    supervisor: &Supervisor,
    prefix: &str,
    request: Request<Incoming>,
) -> Result<Reply, ChaosError> {
    let (head, body) = request.into_parts();
    Ok(match (head.method, head.uri.path().strip_prefix(prefix)) {
        (Method::POST, Some("/faults")) => {
            let applied = async { apply(supervisor, &read_body(body).await?).await };
            let struck = applied
                .await
                .inspect_err(|it| supervisor.note_refusal(it))?;
            json_reply(StatusCode::OK, json!({ "struck": struck }))
        }
        (Method::DELETE, Some("/faults")) => {
            supervisor.faults.heal().await?;
            json_reply(StatusCode::OK, json!({}))
        }
        (Method::GET, Some("/report")) => {
            reply(StatusCode::OK, JSON, supervisor.report(None).await?.json())
        }
        (Method::GET, Some("" | "/")) => reply(
            StatusCode::OK,
            "text/html; charset=utf-8",
            supervisor.report(None).await?.page(),
        ),
        _ => {
            let error = "the routes below the control URL are POST /faults, DELETE /faults, GET /report and GET /";
            json_reply(StatusCode::NOT_FOUND, json!({ "error": error }))
        }
    })
}

async fn read_body(mut body: Incoming) -> Result<String, ChaosError> {
    let mut bytes = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        let frame = frame.map_err(|it| ChaosError::Usage(format!("cannot read the body: {it}")))?;
        bytes.extend_from_slice(frame.data_ref().map_or(&[], |it| it));
        if bytes.len() > BODY_BYTES_MAX {
            return Err(ChaosError::Usage(format!(
                "the body has more than {BODY_BYTES_MAX} bytes"
            )));
        }
    }
    String::from_utf8(bytes).map_err(|_| ChaosError::Usage("the body is not UTF-8".into()))
}

/// Carries out the lines in their order, unless one of them has a mistake. Returns what has struck at once.
async fn apply(supervisor: &Supervisor, text: &str) -> Result<Vec<String>, ChaosError> {
    let lines = parse_lines(text).map_err(ChaosError::Usage)?;
    if lines.is_empty() {
        return Err(ChaosError::Usage(
            "the body has no line, such as `crash n0 for 1s`".into(),
        ));
    }
    for (text, line) in &lines {
        if matches!(line, Line::Duration(_) | Line::Instances(_) | Line::Feed(_)) {
            let why = format!("`{text}`: this line can stand only in a story");
            return Err(ChaosError::Usage(why));
        }
        supervisor
            .story
            .check_line(text, line, &supervisor.options)?;
    }
    let mut struck = Vec::new();
    for (text, line) in lines {
        // A fault is saved once it has struck.
        let is_fault = matches!(line, Line::Fault(_));
        let outcome = supervisor.apply(line, Source::Control).await;
        struck.extend(outcome.map_err(|it| ChaosError::Failed(format!("`{text}`: {it}")))?);
        if !is_fault {
            supervisor.faults.save(&text);
        }
    }
    Ok(struck)
}
