//! Hands accepted connections to their shards, after the TLS handshake if their listener has one.
//!
//! One thread does all handshakes, so that their signatures delay no shard. It also reloads the certificates.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::{Connection, ServerConnection};
use seedlog_base::config::listeners::Listener;
use seedlog_base::config::tls::Tls;
use seedlog_base::logging::closes::CloseLog;
use seedlog_base::logging::line::shortened;
use seedlog_base::security::principal_rules::PrincipalRules;
use seedlog_base::security::subject::subject;
use seedlog_base::transport::handshake;
use seedlog_core::principal::Principal;
use seedlog_handle::admission::EVICTED;
use seedlog_handle::event::{Accepted, Event};
use seedlog_handle::metrics::security::SecurityMetrics;
use seedlog_handle::permit::ConnectionPermit;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::LocalSet;

use crate::options::Options;

/// The interval at which the certificate files are read again.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// A connection that waits for its handshake.
struct Job {
    accepted: Accepted,
    began: Instant,
    shard: UnboundedSender<Event>,
}

/// The way from the acceptor to the shards. The thread ends when this is dropped.
pub struct Handshakes {
    has_tls: Vec<bool>,
    jobs: UnboundedSender<Job>,
}

impl Handshakes {
    /// Starts the thread, if a listener has TLS.
    pub fn start(options: &Options, metrics: Arc<SecurityMetrics>) -> io::Result<Handshakes> {
        let (jobs, incoming) = unbounded_channel();
        if !options.tls.is_empty() {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let worker = Worker {
                tls: RefCell::new(options.tls.clone()),
                metrics,
                listeners: options.listeners.clone(),
                timeout: Duration::from_millis(options.settings.core().login_timeout_ms),
                rules: options.settings.principal_rules.clone(),
                closes: RefCell::default(),
            };
            let thread = std::thread::Builder::new().name("tls".into());
            thread
                .spawn(move || LocalSet::new().block_on(&runtime, Rc::new(worker).run(incoming)))?;
        }
        let has_tls = options.listeners.iter().map(|it| it.has_tls).collect();
        Ok(Handshakes { has_tls, jobs })
    }

    /// Moves a connection to a shard's thread. It is closed if that thread has ended.
    pub fn assign(
        &self,
        stream: TcpStream,
        permit: ConnectionPermit,
        shard: &UnboundedSender<Event>,
    ) {
        let Ok(stream) = stream.into_std() else {
            return;
        };
        let accepted = Accepted {
            stream,
            tls: None,
            principal: Principal::ANONYMOUS,
            handshake_ms: 0,
            permit,
        };
        if self.has_tls[accepted.permit.listener] {
            let (began, shard) = (Instant::now(), shard.clone());
            let _ = self.jobs.send(Job {
                accepted,
                began,
                shard,
            });
        } else {
            let _ = shard.send(Event::Accepted(Box::new(accepted)));
        }
    }
}

/// The state of the thread.
struct Worker {
    tls: RefCell<BTreeMap<String, Tls>>,
    metrics: Arc<SecurityMetrics>,
    listeners: Vec<Listener>,
    /// `connection.authentication.timeout.ms`.
    timeout: Duration,
    rules: PrincipalRules,
    closes: RefCell<CloseLog>,
}

impl Worker {
    async fn run(self: Rc<Self>, mut jobs: UnboundedReceiver<Job>) {
        let mut reloads = tokio::time::interval(RELOAD_INTERVAL);
        loop {
            tokio::select! {
                _ = reloads.tick() => self.reload(),
                job = jobs.recv() => match job {
                    Some(job) => drop(tokio::task::spawn_local(self.clone().serve(job))),
                    None => return,
                },
            }
        }
    }

    fn reload(&self) {
        for (listener, tls) in self.tls.borrow_mut().iter_mut() {
            tls.reload(listener);
            self.metrics.set_certificates(listener, &tls.chain());
        }
    }

    async fn serve(self: Rc<Self>, job: Job) {
        let peer = job.accepted.stream.peer_addr();
        match (self.secure(job.accepted, job.began).await, peer) {
            (Ok(accepted), _) => drop(job.shard.send(Event::Accepted(Box::new(accepted)))),
            // A health check connects and leaves.
            (Err(error), Ok(peer)) if error.kind() != ErrorKind::UnexpectedEof => {
                let why = format!("the TLS handshake failed: {error}");
                self.closes.borrow_mut().log(peer, &why);
            }
            (Err(_), _) => {}
        }
    }

    fn principal(&self, certificate: &[u8]) -> Result<Principal, String> {
        let subject =
            subject(certificate).ok_or("the subject of the client's certificate is malformed")?;
        let user = self
            .rules
            .apply(&subject)
            .and_then(|it| Principal::user(&it));
        user.ok_or_else(|| {
            format!(
                "ssl.principal.mapping.rules gives no valid name for {}",
                shortened(&subject)
            )
        })
    }

    async fn secure(&self, accepted: Accepted, began: Instant) -> io::Result<Accepted> {
        let Accepted { stream, permit, .. } = accepted;
        let (tcp, listener) = (
            TcpStream::from_std(stream)?,
            &self.listeners[permit.listener],
        );
        tcp.set_nodelay(true)?;
        let config = self
            .tls
            .borrow()
            .get(&listener.name)
            .map(Tls::config)
            .ok_or(ErrorKind::Unsupported)?;
        let mut tls = Connection::from(ServerConnection::new(config).map_err(io::Error::other)?);
        tokio::select! {
            biased;
            () = permit.admitted.evicted() => return Err(io::Error::other(EVICTED)),
            () = tokio::time::sleep_until((began + self.timeout).into()) => {
                return Err(io::Error::other("it took longer than connection.authentication.timeout.ms"));
            }
            done = handshake(&mut tls, &tcp) => done?,
        }
        let principal = match tls.peer_certificates() {
            // The name of a SASL login replaces the certificate's, so that one need not match a rule.
            Some([own, ..]) if listener.mechanisms.is_empty() => {
                self.principal(own).map_err(io::Error::other)?
            }
            _ => Principal::ANONYMOUS,
        };
        if listener.mechanisms.is_empty() {
            permit.admitted.set_authenticated();
        }
        Ok(Accepted {
            stream: tcp.into_std()?,
            principal,
            tls: Some(tls),
            handshake_ms: began.elapsed().as_millis() as u64,
            permit,
        })
    }
}
