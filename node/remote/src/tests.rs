//! Tests of the contract on a folder, and of requests to mocks on loopback.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use bytes::Bytes;
use seedlog_core::contract::{RemoteDone, RemoteError, RemoteRequest};

use crate::flags::{Credentials, RemoteFlags};
use crate::folder::Folder;
use crate::store::Store;

/// Answers each request with the next response. Returns its URL, and the heads of the requests.
fn mock(responses: &[(&str, &str)]) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let text = |(head, body): &(&str, &str)| {
        format!(
            "HTTP/1.1 {head}\r\nconnection: close\r\netag: \"1\"\r\nlast-modified: Tue, 05 Jan 2027 00:00:00 GMT\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
    };
    let (responses, (heads, received)) = (Vec::from_iter(responses.iter().map(text)), channel());
    std::thread::spawn(move || {
        for (response, stream) in responses.iter().zip(listener.incoming()) {
            let mut reader = BufReader::new(stream.expect("accepted"));
            let lines = reader.by_ref().lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
            let length = head
                .iter()
                .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
            reader
                .read_exact(&mut vec![0; length.unwrap_or(0)])
                .expect("a body");
            _ = heads.send(head.join("\n"));
            reader
                .get_mut()
                .write_all(response.as_bytes())
                .expect("sent");
        }
    });
    (url, received)
}

fn open(
    name: &str,
    endpoint: &str,
    credentials: Credentials,
    variables: &[(&str, &str)],
) -> Result<Store, String> {
    let flags = RemoteFlags {
        remote_store: Some(name.into()),
        remote_endpoint: Some(endpoint.into()),
        remote_credentials: Some(credentials),
        ..RemoteFlags::default()
    };
    let lookup = |name: &str| {
        variables
            .iter()
            .find(|it| it.0 == name)
            .map(|it| it.1.into())
    };
    Store::open_with(&flags, &lookup)
        .map(|it| it.expect("a store"))
        .map_err(|it| it.to_string())
}

const KEY: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "SECRET-ID"),
    ("AWS_SECRET_ACCESS_KEY", "SECRET-KEY"),
    ("AWS_SESSION_TOKEN", "SECRET-TOKEN"),
];

#[tokio::test]
async fn a_folder_puts_gets_lists_and_deletes() {
    let path = std::env::temp_dir().join(format!("seedlog-remote-{}", std::process::id()));
    let store = Store::in_new_folder(&path).expect("a store");
    for key in ["c/a/2", "c/a/1", "c/ab/1"] {
        let pieces = vec![Bytes::from("ab"), Bytes::from("cd")];
        assert_eq!(
            store
                .run(RemoteRequest::Put {
                    key: key.into(),
                    pieces
                })
                .await,
            Ok(RemoteDone::Done)
        );
    }
    assert_eq!(store.get("c/a/1", Some(1..3)).await, Ok("bc".into()));
    assert_eq!(
        store.keys("c/a/").await,
        Ok(vec!["c/a/1".into(), "c/a/2".into()])
    );
    store
        .run(RemoteRequest::Delete {
            key: "c/a/1".into(),
        })
        .await
        .expect("deleted");
    assert_eq!(store.get("c/a/1", None).await, Err(RemoteError::Absent));
    std::fs::remove_dir_all(&path).expect("removed");
    assert!(matches!(
        store.get("c/a/2", None).await,
        Err(RemoteError::Unknown(_))
    ));
    assert!(matches!(
        store.keys("c/").await,
        Err(RemoteError::Unknown(_))
    ));
}

#[test]
fn a_folder_lists_its_keys_in_pages() {
    let path = std::env::temp_dir().join(format!("seedlog-pages-{}", std::process::id()));
    let keys = ["c/1-a", "c/1/a", "c/1/b", "c/10/a", "c/2"];
    for key in keys.iter().chain(&["c/1/b#1", "d/1"]) {
        std::fs::create_dir_all(path.join(key).parent().expect("a parent")).expect("created");
        std::fs::write(path.join(key), "").expect("written");
    }
    let folder = Folder::open(&path).expect("a folder");
    for (first, after) in [""].iter().chain(&keys).enumerate() {
        let page = folder.list("c/", after, 2).expect("a page");
        assert_eq!(page, keys[first..keys.len().min(first + 2)]);
    }
    std::fs::remove_dir_all(&path).expect("removed");
}

#[tokio::test]
async fn an_error_names_its_code_and_no_credential() {
    let (other, redirected) = mock(&[("200 OK", "x")]);
    let redirect = format!("307 Temporary Redirect\r\nlocation: {other}/b/k");
    let (url, heads) = mock(&[
        (
            "403 Forbidden",
            "<Error><Code>SignatureDoesNotMatch</Code><AWSAccessKeyId>SECRET-ID</AWSAccessKeyId></Error>",
        ),
        ("404 Not Found", "<Error><Code>NoSuchBucket</Code></Error>"),
        (
            "503 Slow Down",
            "<Error><Code>SlowDown</Code>SECRET-TOKEN</Error>",
        ),
        (&redirect, "<Error><Code>TemporaryRedirect</Code></Error>"),
        ("404 Not Found", "<Error><Code>NoSuchKey</Code></Error>"),
    ]);
    let store = open("s3://b/p", &url, Credentials::Key, &KEY).expect("a store");
    for code in [
        "SignatureDoesNotMatch",
        "NoSuchBucket",
        "SlowDown",
        "TemporaryRedirect",
    ] {
        let text = store
            .get("k", None)
            .await
            .expect_err("an error")
            .to_string();
        assert!(
            text.contains(&format!("{code} from 127.0.0.1")) && !text.contains("SECRET"),
            "{text}"
        );
    }
    assert_eq!(store.get("k", None).await, Err(RemoteError::Absent));
    assert!(
        heads
            .recv()
            .expect("a request")
            .starts_with("GET /b/p/k HTTP/1.1")
    );
    assert!(redirected.try_recv().is_err());
}

#[tokio::test]
async fn each_source_of_credentials_reaches_the_store_and_ignores_the_others() {
    const ROLE: &str = r#"{"AccessKeyId":"ID","SecretAccessKey":"K","Token":"GRANTED","Expiration":"2999-01-01T00:00:00Z"}"#;
    const STS: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><SessionToken>GRANTED</SessionToken><SecretAccessKey>K</SecretAccessKey><AccessKeyId>ID</AccessKeyId><Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
    const OAUTH: &str =
        r#"{"access_token":"GRANTED","expires_in":3600,"expires_on":"32472144000"}"#;
    let cases: [(&str, Credentials, &str, &[&str]); 5] = [
        (
            "s3://b",
            Credentials::Instance,
            "AWS_EC2_METADATA_SERVICE_ENDPOINT",
            &["session", "role", ROLE],
        ),
        (
            "s3://b",
            Credentials::Container,
            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
            &[ROLE],
        ),
        (
            "s3://b",
            Credentials::WebIdentity,
            "AWS_ENDPOINT_URL_STS",
            &[STS],
        ),
        (
            "az://b",
            Credentials::Container,
            "IDENTITY_ENDPOINT",
            &[OAUTH],
        ),
        (
            "az://b",
            Credentials::WebIdentity,
            "AZURE_AUTHORITY_HOST",
            &[OAUTH],
        ),
    ];
    let file = std::env::temp_dir().join(format!("seedlog-token-{}", std::process::id()));
    std::fs::write(&file, "token").expect("written");
    let files = [
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        "AWS_WEB_IDENTITY_TOKEN_FILE",
        "AZURE_FEDERATED_TOKEN_FILE",
    ];
    let words = [
        "AWS_ROLE_ARN",
        "AZURE_STORAGE_ACCOUNT",
        "AZURE_CLIENT_ID",
        "AZURE_TENANT_ID",
    ];
    for (name, credentials, variable, bodies) in cases {
        let (source, _heads) = mock(&Vec::from_iter(bodies.iter().map(|it| ("200 OK", *it))));
        let (url, heads) = mock(&[("200 OK", "x")]);
        let mut variables = vec![(variable, &source[..])];
        variables.extend(files.map(|it| (it, file.to_str().expect("text"))));
        variables.extend(words.map(|it| (it, "a")).into_iter().chain(KEY));
        let store = open(name, &url, credentials, &variables).expect("a store");
        assert_eq!(store.get("k", None).await, Ok("x".into()), "{variable}");
        let head = heads.recv().expect("a request");
        assert!(
            head.contains("GRANTED") && !head.contains("SECRET"),
            "{head}"
        );
    }
    std::fs::remove_file(file).expect("removed");
}

#[test]
fn wrong_flags_are_refused_without_quoting_a_secret() {
    let loopback = "http://127.0.0.1:1";
    let cases: [(&str, &str, &[(&str, &str)], &str); 6] = [
        (
            "gs://b",
            loopback,
            &[(
                "GOOGLE_APPLICATION_CREDENTIALS",
                r#"{"private_key": "SECRET@"}"#,
            )],
            "expected the path",
        ),
        ("s3://b", loopback, &KEY[..1], "AWS_SECRET_ACCESS_KEY"),
        (
            "s3://user:SECRET@b",
            loopback,
            &KEY,
            "SCHEME://BUCKET/PREFIX",
        ),
        (
            "s3://b",
            "http://user:SECRET@127.0.0.1:1",
            &KEY,
            "without a user",
        ),
        ("s3://b", "http://store.invalid", &KEY, "--remote-insecure"),
        ("/a/folder", loopback, &KEY, "needs a bucket"),
    ];
    for (name, endpoint, variables, wanted) in cases {
        let text = open(name, endpoint, Credentials::Key, variables).expect_err("a refusal");
        assert!(text.contains(wanted) && !text.contains("SECRET@"), "{text}");
    }
}

#[test]
fn the_token_for_an_agent_leaves_the_host_only_with_tls() {
    let variables = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://agent.invalid"),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token"),
    ];
    let opened = open(
        "s3://b",
        "http://127.0.0.1:1",
        Credentials::Container,
        &variables,
    );
    assert!(opened.is_err_and(|it| it.contains("--remote-insecure")));
}
