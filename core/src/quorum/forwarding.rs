//! Clients' requests on their way to the controller, and its answers on their way back (KIP-590).
//!
//! A request is sent once and decided at most once. If no answer comes, its client is told that the outcome is not known.

use std::collections::{BTreeMap, VecDeque};

use crate::api::table::{find, Api};
use crate::api::{Request, Response};
use crate::asks::CallOf;
use crate::codec::{Reader, Writer};
use crate::contract::peer::{Address, Forwarded, PeerMessage};
use crate::time::Instant;
use crate::turn::Turn;

/// A request that has no answer after so long gets none, ms.
const ANSWER_MS: u64 = 10_000;
/// Bytes of requests that wait at the controller, nearly.
const WAITING_BYTES: usize = 16 << 20;
/// A larger request is not passed on, and times out: the thread that decides it also answers heartbeats.
const REQUEST_BYTES: usize = 4 << 20;

fn body(api: &Api, version: i16, write: impl FnOnce(&mut Writer)) -> Forwarded {
    let mut writer = Writer::new(version, api.form(version));
    write(&mut writer);
    Forwarded {
        key: api.key,
        version,
        body: writer.into_bytes(),
        ..Forwarded::default()
    }
}

fn reader(message: &Forwarded) -> Option<Reader> {
    let api = find(message.key).filter(|it| (it.min..=it.max).contains(&message.version))?;
    Some(Reader::new(
        message.body.clone(),
        message.version,
        api.form(message.version),
    ))
}

#[derive(Clone, Debug)]
enum Stage {
    Unsent(Forwarded),
    /// In this epoch.
    Sent(i32),
    /// It goes out once the metadata is published here up to this offset.
    Answered(i64, Response),
}

/// What this broker's clients have asked.
#[derive(Clone, Debug, Default)]
pub struct Outgoing {
    rows: BTreeMap<u64, (CallOf, Instant, Stage)>,
    tokens: u64,
}

impl Outgoing {
    pub fn ask(&mut self, turn: &Turn, call: CallOf, request: &Request) {
        let message = body(request.api(), request.api().max, |writer| {
            request.write(writer)
        });
        self.tokens += 1;
        self.rows.insert(
            self.tokens,
            (
                call,
                turn.now.mono.plus_millis(ANSWER_MS),
                match message.body.len() {
                    ..=REQUEST_BYTES => Stage::Unsent(message),
                    _ => Stage::Answered(0, Response::Nothing),
                },
            ),
        );
    }

    pub fn answered(&mut self, message: &Forwarded) {
        if let Some((.., stage)) = self.rows.get_mut(&message.token) {
            let response =
                reader(message).and_then(|mut it| Response::read(message.key, &mut it).ok());
            *stage = Stage::Answered(message.offset, response.unwrap_or(Response::Nothing));
        }
    }

    /// Send what has waited for a controller.
    pub fn send(&mut self, turn: &mut Turn, (me, controller): (Address, Address), epoch: i32) {
        for (token, (.., stage)) in &mut self.rows {
            if let Stage::Unsent(message) = stage {
                let message = Forwarded {
                    token: *token,
                    epoch,
                    ..std::mem::take(message)
                };
                turn.send(me, controller, PeerMessage::Request(message));
                *stage = Stage::Sent(epoch);
            }
        }
    }

    /// Take those that are over by `now`. [`Response::Nothing`] says that it may take effect or not.
    pub fn finished(
        &mut self,
        now: Instant,
        epoch: i32,
        published: i64,
    ) -> Vec<(CallOf, Response)> {
        let mut over = Vec::new();
        self.rows.retain(|_, (call, until, stage)| {
            let response = match stage {
                Stage::Answered(offset, response) if *offset <= published => {
                    std::mem::replace(response, Response::Nothing)
                }
                Stage::Sent(then) if *then != epoch => Response::Nothing,
                _ if *until <= now => Response::Nothing,
                _ => return true,
            };
            over.push((*call, response));
            false
        });
        over
    }

    pub fn unfinished(&self) -> usize {
        self.rows.len()
    }
}

/// What a controller is asked.
#[derive(Clone, Debug, Default)]
pub struct Incoming {
    /// The last token of each process in this epoch.
    tokens: BTreeMap<Address, u64>,
    waiting: VecDeque<(Address, Forwarded)>,
    waiting_bytes: usize,
    /// Decided, and not committed.
    decided: BTreeMap<u64, (Address, Forwarded)>,
    numbers: u64,
}

impl Incoming {
    pub fn hear(&mut self, from: Address, message: Forwarded) {
        let last = self.tokens.entry(from).or_default();
        if message.token > *last && self.waiting_bytes < WAITING_BYTES {
            *last = message.token;
            self.waiting_bytes += size_of::<Forwarded>() + message.body.len();
            self.waiting.push_back((from, message));
        }
    }

    /// The leadership is over.
    pub fn clear(&mut self) {
        *self = Incoming {
            numbers: self.numbers,
            ..Incoming::default()
        };
    }

    /// The next to be decided, and its number.
    pub fn next_request(&mut self) -> Option<(u64, Request)> {
        loop {
            let (from, mut message) = self.waiting.pop_front()?;
            let request =
                reader(&message).and_then(|mut it| Request::read(message.key, &mut it).ok());
            self.waiting_bytes -= size_of::<Forwarded>() + std::mem::take(&mut message.body).len();
            if let Some(request) = request {
                self.numbers += 1;
                self.decided.insert(self.numbers, (from, message));
                return Some((self.numbers, request));
            }
        }
    }

    /// The answer to the request of this number, which rests on the metadata up to `offset`.
    pub fn answer(
        &mut self,
        turn: &mut Turn,
        me: Address,
        (number, offset): (u64, i64),
        response: &Response,
    ) {
        let Some((
            to,
            Forwarded {
                token,
                epoch,
                key,
                version,
                ..
            },
        )) = self.decided.remove(&number)
        else {
            return;
        };
        let told = match find(key).filter(|_| *response != Response::Nothing) {
            Some(api) => Forwarded {
                offset,
                ..body(api, version, |writer| response.write(writer))
            },
            None => Forwarded {
                key: -1,
                ..Forwarded::default()
            },
        };
        turn.send(
            me,
            to,
            PeerMessage::Response(Forwarded {
                token,
                epoch,
                ..told
            }),
        );
    }

    pub fn unfinished(&self) -> usize {
        self.waiting.len() + self.decided.len()
    }
}
