//! Every API of the table against another codec: the crate `kafka-protocol`, generated from Kafka's own schemas.
//!
//! Messages are generated from their statements, at every version. Both codecs must read all their bytes and find
//! the same value under each name, and the other one must find it again in what ours writes. The crate allocates
//! whatever a length says, so a statement with a wrong layout may abort this test rather than fail it.

mod compare;
mod generated;
mod handshake;

use std::fmt::Debug;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::{self as theirs, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{self, Decodable, Encodable, HeaderVersion};
use seedlog_core::api::table::{Api, ApiRequest, APIS, CORE_APIS};
use seedlog_core::codec::{Form, Reader, Wire, Writer};
use seedlog_core::limits::Limits;
use seedlog_core::{api as ours, schema, with_apis};
use seedlog_net::{client, peer, server};

use compare::{Comparison, Tree};
use generated::{body, framed, versions, PLAIN};

/// Messages per API, direction and version.
const CASES: u64 = 48;

fn server() -> server::Connection {
    server::Connection::new("h".into(), 9, Limits::DEFAULT)
}

/// The version in which the crate reads this one. It ends at ListOffsets 10; 11 has the same fields.
fn their_version(api: &Api, version: i16) -> i16 {
    version - i16::from((api.name, version) == ("ListOffsets", 11))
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

/// One generated message in both codecs, and again once `write` has written ours. Returns the values compared.
fn compare<Ours: Wire + Debug, Theirs: Decodable + Debug>(
    (api, version): (&Api, i16),
    case: u64,
    write: impl Fn(&Ours) -> Bytes,
) -> Result<usize, String> {
    let bytes = body(Ours::TYPE, version, version >= api.flexible, case);
    let ours: Ours = read_ours(bytes.clone(), version, api.form(version));
    let both = [(bytes, false), (write(&ours), true)].map(|(bytes, written_by_us)| {
        let theirs: Theirs = read_theirs(bytes, their_version(api, version))?;
        Comparison {
            version,
            written_by_us,
        }
        .of(&Ours::TYPE, &Tree::of(&ours), &Tree::of(&theirs))
    });
    let sum: Result<usize, String> = both.into_iter().sum();
    sum.map_err(|why| format!("v{version}, case {case}: {why}"))
}

/// [`compare`] for all versions and cases.
fn agree<Ours: Wire + Debug, Theirs: Decodable + Debug>(api: Api) -> Result<(), String> {
    let mut compared = 0;
    for (api, version) in versions(&[api]) {
        let writer = Writer::new(version, api.form(version));
        for case in 0..CASES {
            let write = |ours: &Ours| writer.apart(|writer| ours.write(writer));
            compared += compare::<Ours, Theirs>((api, version), case, write)?;
        }
    }
    assert!(
        compared >= 2 * CASES as usize,
        "{compared} values were compared"
    );
    Ok(())
}

/// The frame of a request under the crate's header, which has a client id and a tag that nobody knows.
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

/// The body of a server's answer to [`their_frame`].
fn answer_body<R: protocol::Request>(server: &mut server::Connection, version: i16) -> Bytes {
    let mut frame = Bytes::from(server.take_output().concat());
    assert_eq!(frame.get_i32() as usize, frame.len());
    let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version));
    assert_eq!(header.expect("a header").correlation_id, 7);
    frame
}

/// A plain request through our server and then our client, and a plain response the other way, as through a proxy.
/// Returns both bodies as they come out.
fn relayed<R: protocol::Request>(api: &Api, version: i16) -> (Bytes, Bytes) {
    let (mut server, mut client) = (server(), client::Connection::new("тест"));
    let asked = body(api.request, version, version >= api.flexible, PLAIN);
    server
        .receive(their_frame::<R>(version, &asked))
        .expect("understood");
    let call = server.next_call().expect("a call");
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
    let mut answers = client
        .receive(generated::response(api, version))
        .expect("understood");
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
        let (request, response) = relayed::<Theirs>(api, version);
        compare::<Ours, Theirs>((api, version), PLAIN, |_| request.clone())?;
        compare::<Ours::Response, Theirs::Response>((api, version), PLAIN, |_| response.clone())?;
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
            let is_served = stringify!($section) != "unserved";
            assert_eq!(APIS.contains(&api), is_served);
            assert_eq!(server().receive(generated::request(&api, api.max)).is_ok(), is_served);
        }
    )*)*};
}

with_apis!(tests);

/// What the comparison says of a wrong statement of one of the crate's messages.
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

/// Kafka has no such message, so the generator is the only other side.
#[test]
fn a_peer_position_is_written_as_it_was_read() {
    let bytes = body(peer::Position::TYPE, 0, true, PLAIN);
    let position: peer::Position = read_ours(bytes.clone(), 0, Form::Flexible);
    assert_eq!((bytes.len(), position.partitions.len()), (51, 1));
    assert_eq!(
        Writer::new(0, Form::Flexible).apart(|writer| position.write(writer)),
        bytes
    );
}
