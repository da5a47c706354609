//! Compares Seedlog's codec with the crate `kafka-protocol`, which is generated from Kafka's schemas, for every API and
//! version.
//!
//! Both codecs must read all bytes of a generated message and find the same value in each field. The other codec must
//! also read what ours writes. It allocates whatever a length says, so a wrong schema may abort this test rather than
//! fail it.

mod compare;
pub mod generated;
mod handshake;
mod newer;

use std::fmt::Debug;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::{self as theirs, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{self, Decodable, Encodable, HeaderVersion};
use seedlog_core::api::table::{APIS, Api, ApiRequest, CORE_APIS};
use seedlog_core::codec::{Form, Reader, Type, Wire, Writer};
use seedlog_core::contract::peer;
use seedlog_core::limits::Limits;
use seedlog_core::{api as ours, schema, with_apis};
use seedlog_net::{client, server};

use compare::{Comparison, Tree};
use generated::{FAULTLESS, PLAIN, body, framed, versions};

/// The number of messages for each API, direction and version.
const CASES: u64 = 48;

fn server() -> server::Connection {
    server::Connection::new("h".into(), 9, Limits::DEFAULT)
}

fn read_theirs<M: Decodable>(mut bytes: Bytes, version: i16) -> Result<M, String> {
    let message = M::decode(&mut bytes, version).map_err(|error| format!("unreadable: {error}"))?;
    match bytes.len() {
        0 => Ok(message),
        left => Err(format!("{left} bytes are left over")),
    }
}

fn read_ours<M: Wire>(bytes: Bytes, version: i16, form: Form) -> M {
    let mut reader = Reader::new(bytes, version, form);
    let message = M::read(&mut reader).expect("a generated message is readable");
    assert_eq!(reader.remaining(), 0);
    message
}

/// Compares a generated message in both codecs, and again after `write` has encoded ours. Returns the values compared.
fn compare<Ours: Wire + Debug, Theirs: Decodable + Debug>(
    (api, version): (&Api, i16),
    case: u64,
    write: impl Fn(&Ours) -> Bytes,
) -> Result<usize, String> {
    let bytes = body(Ours::TYPE, version, version >= api.flexible, case);
    let ours: Ours = read_ours(bytes.clone(), version, api.form(version));
    let both = [(bytes, false), (write(&ours), true)].map(|(bytes, written_by_us)| {
        let theirs: Theirs = read_theirs(bytes, version)?;
        Comparison {
            version,
            written_by_us,
        }
        .of(&Ours::TYPE, &Tree::of(&ours), &Tree::of(&theirs))
    });
    let sum: Result<usize, String> = both.into_iter().sum();
    sum.map_err(|why| format!("v{version}, case {case}: {why}"))
}

/// Runs [`compare`] for all versions and cases.
fn agree<Ours: Wire + Debug, Theirs: Decodable + Debug>(api: Api) -> Result<(), String> {
    let mut compared = 0;
    for (api, version) in versions(&[api]) {
        let writer = Writer::new(version, api.form(version));
        for case in 0..CASES {
            let write = |ours: &Ours| writer.apart(|writer| ours.write(writer));
            compared += compare::<Ours, Theirs>((api, version), case, write)?;
        }
    }
    // If our codec keeps no field of a message, only the layout can be compared.
    let is_unused =
        matches!(Ours::TYPE, Type::Struct(all) if all.iter().all(|it| it.path.is_empty()));
    assert!(
        is_unused || compared >= 2 * CASES as usize,
        "{compared} values were compared"
    );
    Ok(())
}

/// Builds a request frame with the crate's header, which has a client id and an unknown tag.
fn their_frame<R: protocol::Request>(version: i16, body: &[u8]) -> Bytes {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(7)
        .with_client_id(Some("тест".into()))
        .with_unknown_tagged_field(100, "tag".into());
    let mut bytes = BytesMut::new();
    header
        .encode(&mut bytes, R::header_version(version))
        .expect("a header");
    framed(&[&bytes, body])
}

/// Returns the body of the server's response to [`their_frame`].
fn answer_body<R: protocol::Request>(server: &mut server::Connection, version: i16) -> Bytes {
    let mut frame = Bytes::from(server.take_output().concat());
    assert_eq!(frame.get_i32() as usize, frame.len());
    let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version));
    assert_eq!(header.expect("a header").correlation_id, 7);
    frame
}

/// Relays a plain request through our server and then our client, as a proxy would, and this response back. Returns
/// both relayed bodies.
fn relayed<R: protocol::Request>(api: &Api, version: i16, response: Bytes) -> (Bytes, Bytes) {
    let mut server = server();
    let mut client = client::Connection::new("тест");
    let asked = body(api.request, version, version >= api.flexible, PLAIN);
    server
        .receive(their_frame::<R>(version, &asked))
        .expect("understood");
    let call = server.next_request().expect("a call");
    client.set_version(api.key, version);
    let (correlation, mut frame) = client.request(&call.request);
    assert_eq!(frame.get_i32() as usize, frame.len());
    let header = RequestHeader::decode(&mut frame, R::header_version(version)).expect("a header");
    let told = (
        header.request_api_key,
        header.request_api_version,
        header.correlation_id,
    );
    assert_eq!(
        (told, header.client_id),
        ((R::KEY, version, correlation), Some("тест".into()))
    );
    let mut answers = client.receive(response).expect("understood");
    server.reply(call.call, answers.remove(0).1);
    (frame, answer_body::<R>(&mut server, version))
}

fn check<Ours, Theirs>() -> Result<(), String>
where
    Ours: ApiRequest<Response: Debug> + Debug,
    Theirs: protocol::Request<Response: Debug> + Debug,
{
    assert_eq!(Ours::API.key, Theirs::KEY);
    agree::<Ours, Theirs>(Ours::API)?;
    agree::<Ours::Response, Theirs::Response>(Ours::API)?;
    for (api, version) in versions(&CORE_APIS).filter(|(api, _)| api.key == Theirs::KEY) {
        // Relaying drops the partitions of a group that has an error. Another test covers that.
        let case = match api.name {
            "OffsetFetch" => FAULTLESS,
            _ => PLAIN,
        };
        let response = generated::response_in(api, version, case);
        let (request, response) = relayed::<Theirs>(api, version, response);
        compare::<Ours, Theirs>((api, version), PLAIN, |_| request.clone())?;
        compare::<Ours::Response, Theirs::Response>((api, version), case, |_| response.clone())?;
    }
    Ok(())
}

macro_rules! tests {
    ($($section:ident {
        $($name:ident = $key:literal, $request:ident -> $response:ident $(, $option:ident $values:tt)*;)*
    })*) => {$($(
        #[test]
        #[allow(non_snake_case, reason = "it has the name of its API")]
        fn $name() {
            assert_eq!(check::<ours::$request, theirs::$request>(), Ok(()));
            let api = ours::$request::API;
            assert!(APIS.contains(&api));
            assert_eq!(server().receive(generated::request(&api, api.max)), Ok(()));
        }
    )*)*};
}

with_apis!(tests);

#[test]
fn only_in_version_1_the_error_of_a_group_comes_with_its_partitions() {
    for (api, version) in versions(&[ours::OffsetFetchRequest::API]) {
        let failed = generated::response(api, version);
        let (_, body) = relayed::<theirs::OffsetFetchRequest>(api, version, failed);
        let told: theirs::OffsetFetchResponse = read_theirs(body, version).expect("readable");
        let told = match told.groups.first() {
            Some(group) => (group.error_code, group.topics.len()),
            None => (told.error_code, told.topics.len()),
        };
        assert_eq!(
            told,
            if version == 1 { (0, 1) } else { (3, 0) },
            "v{version}"
        );
    }
}

/// Returns the error that the comparison reports for a deliberately wrong schema of one of the crate's messages.
macro_rules! verdict {
    ($api:ident, $theirs:ident { $($lines:tt)* }) => {{
        schema!(struct Doctored { $($lines)* });
        agree::<Doctored, theirs::$theirs>(ours::$api::API).expect_err("the statement is wrong")
    }};
}

#[test]
fn wrong_statements_are_rejected() {
    let swapped = verdict!(HeartbeatRequest, HeartbeatRequest {
        member_id: String; generation_id: i32; group_id: String; group_instance_id: Option<String>, since(3);
    });
    assert!(swapped.contains("member_id: ours is"), "{swapped}");
    let early =
        verdict!(HeartbeatRequest, HeartbeatResponse { throttle_time_ms: i32; error_code: i16; });
    assert_eq!(early, "v0, case 0: 4 bytes are left over");
    let default = verdict!(HeartbeatRequest, HeartbeatResponse {
        throttle_time_ms: i32 = -1, since(1); error_code: i16;
    });
    assert_eq!(
        default,
        "v0, case 0: throttle_time_ms: ours is -1, theirs 0"
    );
    let unused = verdict!(HeartbeatRequest, HeartbeatResponse {
        unused throttle_time_ms: i32 = 5, since(1); error_code: i16;
    });
    assert!(unused.ends_with("unused, but written as 5"), "{unused}");
    let name = verdict!(HeartbeatRequest, HeartbeatResponse { throttle_time_ms: i32, since(1); code: i16; });
    assert!(name.ends_with("has no code"), "{name}");
    let tag = verdict!(ApiVersionsRequest, ApiVersionsResponse {
        error_code: i16; api_keys: Vec<ours::ApiRange>; throttle_time_ms: i32, since(1);
        finalized_features_epoch: i64 = -1, since(3), tag(9);
    });
    assert!(
        tag.starts_with("v3, case 0: finalized_features_epoch"),
        "{tag}"
    );
}

#[test]
fn a_value_that_is_written_wrongly_is_seen_however_deep_it_stands() {
    let changes: [(&str, fn(&mut ours::TopicFetched)); 7] = [
        ("topic_id", |it| it.topic.id.0[15] ^= 1),
        ("partitions", |it| it.partitions.clear()),
        ("error_code", |it| {
            it.partitions[0].error = Default::default()
        }),
        ("high_watermark", |it| it.partitions[0].high_watermark += 1),
        ("records", |it| it.partitions[0].records.clear()),
        ("aborted_transactions", |it| it.partitions[0].aborted = None),
        ("leader_id", |it| it.partitions[0].leader = None),
    ];
    for (name, change) in changes {
        let write = |read: &ours::FetchResponse| {
            let mut doctored = read.clone();
            change(&mut doctored.topics[0]);
            Writer::new(16, Form::Flexible).apart(|writer| doctored.write(writer))
        };
        let told =
            compare::<_, theirs::FetchResponse>((&ours::FetchRequest::API, 16), PLAIN, write);
        let why = told.expect_err(name);
        assert!(why.contains(&format!("{name}: ours is")), "{why}");
    }
}

/// Kafka has no such message, so only the generator can check the codec.
#[test]
fn a_pull_is_written_as_it_was_read() {
    let bytes = body(peer::Pull::TYPE, 0, true, PLAIN);
    let pull: peer::Pull = read_ours(bytes.clone(), 0, Form::Flexible);
    assert_eq!(
        (bytes.len(), pull.positions.len(), pull.progress.len()),
        (113, 1, 1)
    );
    assert_eq!(
        Writer::new(0, Form::Flexible).apart(|writer| pull.write(writer)),
        bytes
    );
}
