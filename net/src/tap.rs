//! Decodes the frames between a client and a broker for a relay, and encodes the relay's own responses.
//!
//! Each frame here begins with its length prefix, so that the relay can forward it as it is.

use bytes::{Buf, Bytes};
use seedlog_core::api::table::{Api, find};
use seedlog_core::api::{Request, Response};
use seedlog_core::codec::{Malformed, Wire, Writer};
use seedlog_core::limits::Limits;

use crate::{client, compat, server};

const LENGTH_BYTES: usize = 4;

/// A request's header, which also says how its response is encoded.
#[derive(Clone, Debug)]
pub struct Header {
    api: &'static Api,
    version: i16,
    correlation: i32,
    pub client_id: String,
}

/// Decodes a request. ApiVersions is an error, because it has no [`Request`].
pub fn read_request(frame: Bytes, limits: &Limits) -> Result<(Header, Request), Malformed> {
    let mut rest = frame.slice(LENGTH_BYTES.min(frame.len())..);
    if rest.len() < 8 {
        return Err(Malformed("a request has no header"));
    }
    let (key, version, correlation) = (rest.get_i16(), rest.get_i16(), rest.get_i32());
    let api = find(key).filter(|it| (it.min..=it.max).contains(&version));
    let api = api.ok_or(Malformed("a request of an unknown API or version"))?;
    let (client_id, mut reader) = server::read_client_id(rest, api, version, limits)?;
    let mut request = compat::read_request(key, &mut reader)?;
    compat::request_read(&mut request, version);
    let header = Header {
        api,
        version,
        correlation,
        client_id,
    };
    Ok((header, request))
}

impl Header {
    /// Decodes the response to this request.
    pub fn read_response(&self, frame: &Bytes) -> Result<Response, Malformed> {
        let body = LENGTH_BYTES + size_of_val(&self.correlation);
        if frame.get(LENGTH_BYTES..body) != Some(&self.correlation.to_be_bytes()) {
            return Err(Malformed("a response matches no request"));
        }
        client::read_response(self.api, self.version, frame.slice(body..))
    }

    /// Encodes a response to this request. Each endpoint in it must have its host.
    pub fn write_response(&self, mut response: Response) -> Bytes {
        compat::response_to_write(&mut response, self.version, &Default::default());
        let mut writer = Writer::new(self.version, self.api.form(self.version));
        self.correlation.write(&mut writer);
        writer.tagged(&[]);
        response.write(&mut writer);
        let body = writer.finish().concat();
        [&(body.len() as i32).to_be_bytes()[..], &body]
            .concat()
            .into()
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::api::table::CORE_APIS;

    use super::*;

    #[test]
    fn the_tap_agrees_with_the_broker_in_every_version_of_every_api() {
        let limits = Limits::default();
        let all = CORE_APIS
            .iter()
            .flat_map(|api| (api.min..=api.max).map(move |version| (api.key, version)));
        for (key, version) in all {
            let mut client = client::Connection::new("app");
            client.set_version(key, version);
            let (_, frame) = client.request(&Request::empty(key).expect("an API"));
            let mut broker = server::Connection::new(String::new(), 0, limits);
            broker.receive(frame.clone()).expect("valid");
            let mut decoded = broker.next_request().expect("complete");
            compat::client_of(&mut decoded.request).map(std::mem::take);
            let (header, request) = read_request(frame.clone(), &limits).expect("valid");
            assert_eq!((&request, &header.client_id[..]), (&decoded.request, "app"));

            let response = Response::empty(key).expect("an API");
            broker.reply(decoded.call, response.clone());
            let sent = Bytes::from(broker.take_output().concat());
            assert_eq!(header.write_response(response), sent, "{key} v{version}");
            assert!(header.read_response(&sent).is_ok(), "{key} v{version}");
            for length in 0..sent.len() {
                assert!(header.read_response(&sent.slice(..length)).is_err());
            }
            for length in 0..frame.len() {
                assert!(read_request(frame.slice(..length), &limits).is_err());
            }
        }
    }
}
