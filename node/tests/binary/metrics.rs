//! Tests of the metrics port, and of the file system size in DescribeLogDirs.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;

use seedlog_core::api::{DescribeLogDirsRequest, Request, Response};

use crate::process::*;

pub fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("connected");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: test\r\n\r\n").expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("text");
    response
}

#[test]
fn health_and_lag_are_served_and_a_scrape_makes_no_topic() {
    let data = scratch_dir("metrics");
    let mut broker = started(
        dev_for_groups(&data)
            .args(["--metrics-port", "0"])
            .stderr(Stdio::piped()),
    );
    let log = BufReader::new(broker.process.stderr.as_mut().expect("piped"));
    let address = log.lines().map_while(Result::ok).find_map(|line| {
        Some(
            line.split_once("http://")?
                .1
                .strip_suffix("/metrics")?
                .to_string(),
        )
    });
    let address = &address.expect("an address");
    // Silent connections are closed eventually, even if there are more of them than the connection limit.
    let silent = [(); 40].map(|()| TcpStream::connect(address).expect("connected"));
    for (path, status, end) in [
        ("/livez", 200, "\nok\n"),
        ("/readyz", 200, "\nok\n"),
        (
            "/readyz?verbose",
            200,
            "[+]shutdown ok\nreadyz check passed\n",
        ),
        ("/metrics", 200, "# EOF\n"),
        ("/", 404, "/readyz?verbose\n"),
    ] {
        let output = get(address, path);
        assert!(
            output.starts_with(&format!("HTTP/1.1 {status}")) && output.ends_with(end),
            "{output}"
        );
    }
    assert_eq!(client(&broker, &["topic", "ls"]), "");
    client_with(&broker, &["produce", "t"], b"1\n2\n3\n");
    client(
        &broker,
        &words("group reset a\"b --topic t --to 1 --execute"),
    );
    client(
        &broker,
        &words("group reset c\x1b\nd --topic t --to 3 --execute"),
    );
    let output = get(address, "/metrics");
    for line in [
        r#"seedlog_group_lag{group="c\\u{1b}\nd",topic="t",partition="0"} 0"#,
        r#"seedlog_group_lag{group="a\"b",topic="t",partition="0"} 2"#,
        r#"seedlog_group_committed_offset{group="a\"b",topic="t",partition="0"} 1"#,
        r#"seedlog_group_members{group="a\"b"} 0"#,
        r#"seedlog_group_state{group="a\"b",protocol="classic",state="Empty"} 1"#,
    ] {
        assert!(output.lines().any(|it| it == line), "{line}: {output}");
    }
    for mut stream in silent {
        stream.read_to_end(&mut Vec::new()).expect("closed");
    }
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn describe_log_dirs_reports_the_file_system_size() {
    let data = scratch_dir("log-dirs");
    let broker = start(&data);
    let Response::DescribeLogDirs(output) = call(
        &broker,
        &Request::DescribeLogDirs(DescribeLogDirsRequest::default()),
    ) else {
        panic!("another answer");
    };
    assert!(
        (1..=output.dirs[0].total_bytes).contains(&output.dirs[0].usable_bytes),
        "{output:?}"
    );
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}
