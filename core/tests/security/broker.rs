//! A broker whose second listener asks for a login, and the client's side of that login.

use seedlog_core::api::*;
use seedlog_core::config::{ClientListener, Config, Knobs};
use seedlog_core::contract::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::ConnId;
use seedlog_core::planted::Bug;
use seedlog_core::principal::{Identity, Principal};
use seedlog_core::sasl::{ClientLogin, Mechanism, SaslClient, ScramHash};
use seedlog_core::secret::Secret;

use super::requests::{create, error_of, password};
use crate::driver::{self, Driver};

pub const SCRAM: Mechanism = Mechanism::Scram(ScramHash::Sha256);

pub struct Broker {
    pub driver: Driver,
    config: Config,
    conns: u64,
}

pub fn login(mechanism: Mechanism, user: &str, secret: &str) -> ClientLogin {
    ClientLogin {
        mechanism,
        user: user.into(),
        secret: Secret::new(secret.as_bytes()),
        authorization_id: None,
    }
}

/// Asserts that `holds` is true, and false once `bug` is planted.
pub fn finds(bug: Bug, holds: impl Fn(Broker) -> bool) {
    assert!(holds(Broker::enforcing(|_| {})), "without {bug:?}");
    let planted = Broker::enforcing(|it| it.knobs = Knobs::with(bug));
    assert!(!holds(planted), "{bug:?} does not show");
}

impl Broker {
    /// An open broker with the topic `t`.
    pub fn open(change: impl FnOnce(&mut Config)) -> Broker {
        let mut broker = Broker {
            driver: Driver::new(),
            config: driver::config(0, 2),
            conns: 0,
        };
        broker.config.settings.offsets_partitions = 1;
        change(&mut broker.config);
        let listeners = [("default", &[][..]), ("sasl", &Mechanism::ALL[..])];
        broker
            .driver
            .listeners
            .extend(listeners.map(|(name, mechanisms)| ClientListener {
                name: name.into(),
                bound: ("h".into(), 1),
                advertised: ("h".into(), 1),
                has_tls: false,
                mechanisms: mechanisms.to_vec(),
                is_http: false,
            }));
        broker.restart();
        broker.admin(create("t"));
        broker
    }

    /// The same in the mode `enforce`, with the superuser `root`, whose password is `secret`.
    pub fn enforcing(change: impl FnOnce(&mut Config)) -> Broker {
        let mut broker = Broker::open(change);
        let first = AlterUserScramCredentialsRequest {
            bootstrap: BOOTSTRAP_ONCE,
            ..password("root", "secret")
        };
        broker.admin(Request::AlterUserScramCredentials(first));
        broker
    }

    pub fn restart(&mut self) {
        let configs = (0..=2).map(|shard| Config {
            shard: seedlog_core::ids::ShardId(shard),
            ..self.config.clone()
        });
        self.driver
            .boot(configs.map(|it| (it, [self.conns as u8; 32])));
        assert!(self.driver.is_ready());
    }

    /// A new connection from 10.0.0.1. Connections alternate between the shards.
    pub fn connect(&mut self, listener: usize, principal: Principal) -> u64 {
        self.conns += 1;
        let identity = Identity {
            principal,
            address: "10.0.0.1".parse().ok(),
        };
        let entropy = Secret::new(&self.conns.to_be_bytes());
        self.driver.connect(
            self.conns,
            Origin {
                listener,
                identity,
                entropy,
                handshake_ms: 0,
            },
        );
        self.conns
    }

    /// A connection that has shown this user's certificate.
    pub fn as_user(&mut self, name: &str) -> u64 {
        self.connect(0, Principal::user(name).expect("a name"))
    }

    /// Sends a request, runs the login jobs that it causes, and waits for its response.
    pub fn call(&mut self, conn: u64, request: Request) -> Response {
        let id = self.driver.queue(conn, request, 100);
        self.driver.run();
        for LoginJob { conn, check, .. } in std::mem::take(&mut self.driver.logins) {
            let input = Input::Login {
                conn,
                result: run(check),
            };
            self.driver
                .inputs
                .push_back((self.driver.shard_of(conn.0), input));
        }
        self.driver.wait(id)
    }

    pub fn error(&mut self, conn: u64, request: Request) -> ErrorCode {
        error_of(&self.call(conn, request))
    }

    /// A request of the broker itself, which must succeed.
    pub fn admin(&mut self, request: Request) -> Response {
        let conn = self.connect(1, Principal::BROKER);
        let response = self.call(conn, request);
        assert_eq!(error_of(&response), ErrorCode::None, "{response:?}");
        response
    }

    /// Logs in on a connection. Returns the last response.
    pub fn log_in(&mut self, conn: u64, login: ClientLogin) -> SaslAuthenticateResponse {
        let mechanism = login.mechanism.name().into();
        let error = self.error(
            conn,
            Request::SaslHandshake(SaslHandshakeRequest { mechanism }),
        );
        if error != ErrorCode::None {
            return SaslAuthenticateResponse {
                error,
                ..Default::default()
            };
        }
        let (mut client, mut auth_bytes) = SaslClient::start(login, [1; 24]);
        loop {
            let request = Request::SaslAuthenticate(SaslAuthenticateRequest { auth_bytes });
            let Response::SaslAuthenticate(response) = self.call(conn, request) else {
                panic!("a response of another API");
            };
            if response.error != ErrorCode::None {
                return response;
            }
            match client.step(&response.auth_bytes).expect("a genuine broker") {
                Some(next) => auth_bytes = next,
                None => return response,
            }
        }
    }

    /// A new connection on which this login was tried.
    pub fn try_login(&mut self, login: ClientLogin) -> (u64, SaslAuthenticateResponse) {
        let conn = self.connect(1, Principal::ANONYMOUS);
        (conn, self.log_in(conn, login))
    }

    pub fn principal(&self, conn: u64) -> Option<&str> {
        let identity = self.driver.shards[self.driver.shard_of(conn)].identity(ConnId(conn));
        identity.map(|it| it.principal.as_str())
    }

    pub fn closed(&self, conn: u64) -> Option<CloseReason> {
        self.driver
            .closes
            .iter()
            .find(|it| it.0.0 == conn)
            .map(|it| it.1)
    }

    /// Takes the events for the audit log.
    pub fn audit(&mut self) -> Vec<AuditEvent> {
        let events = self
            .driver
            .events
            .drain(..)
            .filter_map(|(_, event)| match event {
                ShardEvent::Audit(it) => Some(it.event),
                _ => None,
            });
        events.collect()
    }
}

/// A token here is `user,expiry`, with the expiry in ms since 1970.
fn run(check: LoginCheck) -> LoginResult {
    match check {
        LoginCheck::Password {
            hash,
            credential,
            password,
        } => LoginResult::Password(credential.is_of(hash, &password)),
        LoginCheck::Token(token) => {
            let text = String::from_utf8_lossy(token.expose());
            let claims = text.split_once(',').map(|(user, expiry)| TokenClaims {
                subject: user.into(),
                user: user.into(),
                not_before_ms: None,
                expires_ms: expiry.parse().expect("a number"),
            });
            LoginResult::Token(claims.ok_or("the token is unsigned"))
        }
    }
}
