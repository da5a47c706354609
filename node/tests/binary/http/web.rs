//! A small HTTP client, and brokers for it.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Stdio};

use serde_json::{Value, json};

use crate::process::*;
use crate::security::Site;

/// An HTTP listener, and the headers that each request to it has.
#[derive(Clone)]
pub struct Web {
    pub address: String,
    headers: String,
}

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    /// In lower case.
    pub head: String,
    pub body: Value,
}

impl Answer {
    #[track_caller]
    pub fn ok(self) -> Value {
        assert!((200..300).contains(&self.status), "{self:?}");
        self.body
    }

    #[track_caller]
    pub fn fails(&self, code: u32, cause: &str) {
        let message = self.body["message"].as_str().unwrap_or_default();
        assert!(
            self.status >= 400 && self.body["error_code"] == code && message.contains(cause),
            "{self:?}"
        );
    }
}

/// Starts `dev`, and returns the HTTP listener of each broker.
pub fn brokers(site: &Site, count: usize, flags: &str) -> (Broker, Vec<Web>) {
    let mut command = dev_for_groups(&site.0.join("data"));
    command
        .args(["--shards", "2", "--brokers", &count.to_string()])
        .args(flags.split_whitespace());
    let broker = started(
        command
            .current_dir(&site.0)
            .stderr(File::create(site.0.join("log")).expect("created")),
    );
    (broker, listeners(site, count))
}

/// The HTTP listeners that the log names.
pub fn listeners(site: &Site, count: usize) -> Vec<Web> {
    let log = until(
        || site.logged(&["event=http_ready"]),
        |it| it.matches("event=http_ready").count() == count,
    );
    let lines = log.lines().filter(|it| it.contains("event=http_ready"));
    let addresses = lines.filter_map(|it| it.split("://").nth(1)?.split(' ').next());
    addresses.map(Web::at).collect()
}

/// Writes these lines to `t` in the transaction `import`, which stays open until the process's input ends.
pub fn open_import(broker: &Broker, lines: &str) -> Child {
    let mut command = seedlog();
    command.args(words("produce t --transactional-id import -b"));
    let process = command
        .arg(&broker.address)
        .stdin(Stdio::piped())
        .spawn()
        .expect("run");
    process
        .stdin
        .as_ref()
        .expect("piped")
        .write_all(lines.as_bytes())
        .expect("written");
    process
}

/// A produce body with these values.
pub fn values(values: &[Value]) -> Value {
    json!({"records": Value::from_iter(values.iter().map(|it| json!({"value": it})))})
}

/// One field of each item of an array.
pub fn column(items: &Value, field: &str) -> Value {
    items
        .as_array()
        .expect("an array")
        .iter()
        .map(|it| it[field].clone())
        .collect()
}

/// Reads a response's head, and returns its status and its text.
pub fn read_head(reader: &mut impl BufRead) -> (u16, String) {
    let lines = reader
        .lines()
        .map_while(Result::ok)
        .take_while(|it| !it.is_empty());
    let head = Vec::from_iter(lines).join("\n").to_lowercase();
    (
        head.split(' ')
            .nth(1)
            .and_then(|it| it.parse().ok())
            .unwrap_or(0),
        head,
    )
}

impl Web {
    pub fn at(address: &str) -> Web {
        Web {
            address: address.into(),
            headers: String::new(),
        }
    }

    pub fn with(&self, header: &str) -> Web {
        Web {
            address: self.address.clone(),
            headers: format!("{}{header}\r\n", self.headers),
        }
    }

    pub fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.address).expect("connected");
        stream
            .set_read_timeout(Some(PROCESS_TIMEOUT / 2))
            .expect("set");
        stream
    }

    /// Sends the head of a request. HTTP/1.0 gets a response without chunks.
    pub fn begin(&self, stream: &mut impl Write, line: &str, length: usize) {
        let unless_set = |name: &str, value: &str| {
            if self.headers.contains(name) {
                String::new()
            } else {
                format!("{name}: {value}\r\n")
            }
        };
        let defaults =
            unless_set("Host", &self.address) + &unless_set("Content-Type", "application/json");
        write!(
            stream,
            "{line} HTTP/1.0\r\n{}{defaults}Content-Length: {length}\r\n\r\n",
            self.headers
        )
        .expect("sent");
    }

    /// Sends the head of a POST whose chunks the caller writes.
    pub fn begin_chunked(&self, path: &str) -> TcpStream {
        let mut stream = self.connect();
        let headers =
            "Host: localhost\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked";
        write!(
            stream,
            "POST {path} HTTP/1.1\r\n{}{headers}\r\n\r\n",
            self.headers
        )
        .expect("sent");
        stream
    }

    /// The path of the v3 route that writes this topic.
    pub fn v3_path(&self, topic: &str) -> String {
        let clusters = self.get("/v3/clusters").ok();
        let cluster = clusters["data"][0]["cluster_id"].as_str().expect("an id");
        format!("/v3/clusters/{cluster}/topics/{topic}/records")
    }

    pub fn send_on(&self, mut stream: impl Read + Write, line: &str, body: &[u8]) -> Answer {
        self.begin(&mut stream, line, body.len());
        stream
            .write_all(body)
            .and_then(|()| stream.flush())
            .expect("sent");
        let mut reader = BufReader::new(stream);
        let ((status, head), mut text) = (read_head(&mut reader), String::new());
        reader.read_to_string(&mut text).expect("text");
        let body = serde_json::from_str(&text).unwrap_or(Value::String(text));
        Answer { status, head, body }
    }

    pub fn send(&self, line: &str, body: &[u8]) -> Answer {
        self.send_on(self.connect(), line, body)
    }

    pub fn get(&self, path: &str) -> Answer {
        self.send(&format!("GET {path}"), &[])
    }

    pub fn post(&self, path: &str, body: Value) -> Answer {
        self.send(&format!("POST {path}"), body.to_string().as_bytes())
    }
}
