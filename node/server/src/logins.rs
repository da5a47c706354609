//! Checks the passwords of PLAIN and the tokens of OAUTHBEARER on one thread.
//!
//! A check takes milliseconds, and any unauthenticated client can ask for one. So it runs neither on a shard nor in the
//! CPU pool, and the client addresses take turns.

use std::collections::VecDeque;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};

use seedlog_core::contract::{Input, LoginCheck, LoginJob, LoginResult};
use seedlog_core::ids::ShardId;
use seedlog_handle::event::Event;
use tokio::sync::mpsc::UnboundedSender;

use crate::tokens::Tokens;

/// The most jobs that wait. More would outlast the time that a client has for its login.
const WAITING_MAX: usize = 1_024;

type Job = (ShardId, LoginJob);

/// Sends jobs to the thread, which ends with the last sender.
pub type Logins = Sender<Job>;

/// The waiting jobs: one queue for each address, in the order of their turns.
#[derive(Default)]
struct Waiting {
    queues: VecDeque<VecDeque<Job>>,
}

impl Waiting {
    /// Adds a job. Beyond [`WAITING_MAX`], returns the newest job of the address that has most.
    fn push(&mut self, job: Job) -> Option<Job> {
        match self
            .queues
            .iter_mut()
            .find(|it| it[0].1.address == job.1.address)
        {
            Some(queue) => queue.push_back(job),
            None => self.queues.push_back([job].into()),
        }
        if self.queues.iter().map(VecDeque::len).sum::<usize>() <= WAITING_MAX {
            return None;
        }
        let refused = self.queues.iter_mut().max_by_key(|it| it.len())?.pop_back();
        self.queues.retain(|it| !it.is_empty());
        refused
    }

    fn pop(&mut self) -> Option<Job> {
        let mut queue = self.queues.pop_front()?;
        let job = queue.pop_front();
        self.queues.extend((!queue.is_empty()).then_some(queue));
        job
    }
}

fn check(job: &LoginJob, tokens: Option<&mut Tokens>) -> LoginResult {
    match &job.check {
        LoginCheck::Password {
            hash,
            credential,
            password,
        } => LoginResult::Password(credential.is_of(*hash, password)),
        LoginCheck::Token(token) => {
            let tokens = tokens.ok_or("this broker has no keys to check tokens");
            LoginResult::Token(tokens.and_then(|it| it.check(token.expose())))
        }
    }
}

fn run(jobs: &Receiver<Job>, shards: &[UnboundedSender<Event>], mut tokens: Option<Tokens>) {
    let respond = |(shard, LoginJob { conn, .. }): Job, result| {
        // This fails only if the shard has ended.
        let _ = shards[usize::from(shard.0)].send(Event::Input(Input::Login { conn, result }));
    };
    let mut waiting = Waiting::default();
    while let Ok(first) = jobs.recv() {
        waiting.push(first);
        while let Some(job) = waiting.pop() {
            let result = check(&job.1, tokens.as_mut());
            respond(job, result);
            for refused in jobs.try_iter().filter_map(|it| waiting.push(it)) {
                respond(refused, LoginResult::Busy);
            }
        }
    }
}

/// Starts the thread, which sends each result to the shard of its job.
pub fn start(shards: &[UnboundedSender<Event>], tokens: Option<Tokens>) -> io::Result<Logins> {
    let ((logins, jobs), shards) = (channel(), shards.to_vec());
    let thread = std::thread::Builder::new().name("logins".into());
    thread.spawn(move || run(&jobs, &shards, tokens))?;
    Ok(logins)
}

#[cfg(test)]
mod tests {
    use seedlog_core::ids::ConnId;

    use super::*;

    #[test]
    fn a_flood_neither_delays_nor_displaces_another_address() {
        let job = |host, conn| {
            let (address, check) = (
                Some([10, 0, 0, host].into()),
                LoginCheck::Token(Default::default()),
            );
            (
                ShardId(0),
                LoginJob {
                    conn: ConnId(conn),
                    address,
                    check,
                },
            )
        };
        let (mut waiting, max) = (Waiting::default(), WAITING_MAX as u64);
        assert!((0..max).all(|conn| waiting.push(job(1, conn)).is_none()));
        assert_eq!(waiting.push(job(2, max)), Some(job(1, max - 1)));
        assert_eq!(
            [(); 3].map(|()| waiting.pop()),
            [job(1, 0), job(2, max), job(1, 1)].map(Some)
        );
    }
}
