//! The fuzz target for the messages of a login, on both sides.

use crate::sasl::messages::{Bearer, ClientFirst, Plain};
use crate::sasl::{ClientLogin, Mechanism, SaslClient, ScramCredential, ScramHash, ScramServer};
use crate::secret::Secret;

/// Gives the input to every parser. Then runs a SCRAM exchange, with the first line and the rest as its two messages.
pub fn sasl(bytes: &[u8]) {
    let _ = (Plain::parse(bytes), Bearer::parse(bytes));
    let mut lines = bytes.splitn(2, |it| *it == b'\n');
    let first = lines.next().unwrap_or_default();
    let last = lines.next().unwrap_or_default();
    let hash = ScramHash::Sha256;
    if let Ok(first) = ClientFirst::parse(first) {
        let credential = ScramCredential::fake(hash, &Secret::default(), &first.user, None);
        let server = ScramServer::new(hash, first, &credential, "n");
        let verdict = server.verify(&credential, last);
        assert!(
            !matches!(verdict, Ok(Some(_))),
            "a proof without a password"
        );
    }
    let login = ClientLogin {
        mechanism: Mechanism::Scram(hash),
        user: "u".into(),
        secret: Secret::default(),
        authorization_id: None,
    };
    let (mut client, _) = SaslClient::start(login, [0; 24]);
    if client
        .step_with(first, |_, _, _, _| Secret::default())
        .is_ok()
    {
        assert!(client.step(last).is_err(), "a signature without a key");
    }
}
