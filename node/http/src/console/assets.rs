//! The console's files, which are part of the binary. They hold no data, so they need no login.

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{HeaderValue, LOCATION};

use crate::reply::{self, Reply};

macro_rules! files {
    ($($name:literal)*) => {
        &[$(($name, include_str!(concat!("assets/", $name)))),*]
    };
}

const FILES: &[(&str, &str)] = files!(
    "icon.svg" "index.html" "base.css" "data.css" "narrow.css"
    "access-actions.js" "access.js" "api.js" "broker.js" "bytes.js" "chart.js" "cluster.js" "configs.js"
    "dialog.js" "diff.js" "dom.js" "group-actions.js" "group.js" "groups.js" "health.js" "history.js" "login.js" "main.js"
    "map.js" "partition.js" "poll.js" "record-list.js" "records.js" "schemas.js" "send.js" "table.js" "tail.js" "text.js"
    "topic-actions.js" "topic.js" "topics.js" "transactions.js" "value.js" "widgets.js"
);

/// The file at this path, or the redirect to the console's page.
pub fn asset(path: &str) -> Option<Reply> {
    let name = match path {
        "/" | "/ui" => {
            let mut reply = reply::no_content();
            *reply.status_mut() = StatusCode::FOUND;
            reply
                .headers_mut()
                .insert(LOCATION, HeaderValue::from_static("/ui/"));
            return Some(reply);
        }
        "/ui/" => "index.html",
        _ => path.strip_prefix("/ui/")?,
    };
    let (_, text) = FILES.iter().find(|it| it.0 == name)?;
    let content_type = match name.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Some(reply::whole(
        StatusCode::OK,
        content_type,
        Bytes::from_static(text.as_bytes()),
    ))
}
