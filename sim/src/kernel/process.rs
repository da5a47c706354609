//! Starts and kills a broker's process, and runs the turns of its shards.

use std::any::Any;

use seedlog_core::config::Config;
use seedlog_core::contract::{Effects, Input, Note};
use seedlog_core::shard::Shard;
use seedlog_core::work;

use super::effects::{carry_out, count_fired, end_disk_op};
use super::host::{Host, Parts};
use super::machine::{Event, LinkEvent, Machine};
use super::sockets::Sockets;
use super::trace::{Actor, Kind, short};
use super::{logins, remote, rows};
use crate::choices::Choices;
use crate::draws::Draws;

/// The number of turns between full checks, which rebuild and compare a shard's indexes. A wrong entry lasts that long.
const CHECK_ALL_EVERY: u64 = 16;
/// A shard is in a busy loop after `SPINS_MAX` idle turns in a row that each want the next within `SPIN_US`.
const SPINS_MAX: u32 = 100;
const SPIN_US: u64 = 1_000;
/// The approximate longest delay before a shard's task takes a turn that is due.
const TASK_LATE_US: u64 = 300;

/// The result of one step of a world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The run is over.
    Over,
    /// No event can happen until a shard's task has taken its turn.
    Idle,
    /// An event happened, after this many microseconds.
    Passed(u64),
}

/// Whether a task on this machine must take its turn before the event that is due at `next_us`.
pub fn waits_for_tasks(machine: &Machine, now_us: u64, next_us: Option<u64>) -> bool {
    !machine.owed.is_empty() && next_us.is_none_or(|it| it > now_us + TASK_LATE_US)
}

/// Boots a shard for each config. `seed` is the run's seed.
pub fn start(host: &mut impl Host, seed: u64, configs: Vec<Config>) {
    let Parts { machine, trace, .. } = host.parts();
    machine.life += 1;
    let life = machine.life;
    trace.event(Actor::Broker, Kind::Start, (life, &machine.disk), || {
        format!("life {life} starts")
    });
    machine.threads = vec![Default::default(); configs.len()];
    let mut seeds = Choices::new(seed, "incarnation", life | (machine.index as u64) << 32);

    for (shard, config) in configs.into_iter().enumerate() {
        let mut out = Effects::default();
        let listeners = host.machine().listeners.clone();
        let mut booted =
            Shard::boot_with_listeners(config, listeners, seeds.seed(), host.now(), &mut out);
        if let Some(config) = host.machine().remote {
            booted.attach_store(config);
        }
        host.parts().machine.shards.push(booted);
        carry_out(host, shard, out);
    }
}

/// Kills the process. `draws` decide the fate of the disk operations that it had in flight.
pub fn kill(host: &mut impl Host, draws: &mut Draws) {
    let open = host.machine().disk_requests(host.events());
    let machine = host.parts().machine;
    machine.shards.clear();
    machine.threads.clear();
    machine.links.clear();
    machine.owed.clear();
    machine.prompt.clear();
    machine.stopping_since = None;
    machine.disk.abandon(&open, draws);
    count_fired(host);
    let Parts { machine, trace, .. } = host.parts();
    trace.event(Actor::Broker, Kind::Stop, machine.life, || "gone".into());
    machine.life += 1;
}

/// Handles an event of this machine that is due.
pub fn take(host: &mut impl Host, event: Event) {
    let present = host.machine().life;
    match event {
        Event::Link(conn, LinkEvent::ToServer) => host.at_server(conn),
        Event::Link(conn, LinkEvent::ToClient) => host.reached_client(conn),
        Event::Link(conn, LinkEvent::Dies) => host.reset_link(conn, 0),
        Event::Turn { life, shard } if life == present => turn_or_owe(host, shard),
        Event::Timer { life, shard, at_us } if life == present => {
            let thread = host.parts().machine.threads.get_mut(shard);
            let timer = thread.and_then(|it| it.timer_us.take_if(|it| *it == at_us));
            if timer.is_some() {
                turn_or_owe(host, shard);
            }
        }
        Event::Input { life, shard, input } if life == present => host.deliver(shard, input),
        Event::Disk { life, shard, op } if life == present => end_disk_op(host, shard, &op),
        Event::Work { life, shard, job } if life == present => {
            host.count("work");
            let result = work::run(&job.request);
            host.deliver(shard, Input::Work { id: job.id, result });
        }
        Event::Login { life, shard, job } if life == present => {
            let conn = job.conn;
            let result = logins::run(job.check);
            host.deliver(shard, Input::Login { conn, result });
        }
        Event::Remote {
            life,
            shard,
            op,
            result,
        } if life == present => remote::deliver(host, shard, op, result),
        _ => {}
    }
}

fn turn_or_owe(host: &mut impl Host, shard: usize) {
    if host.machine().has_tasks {
        host.parts().machine.owed.insert(shard);
    } else {
        turn(host, shard)
    }
}

/// Runs one turn: the shard handles some inputs, settles, and is checked. Then its effects are carried out.
pub fn turn(host: &mut impl Host, shard: usize) {
    let machine = host.machine();
    let now_us = host.now_us();
    let Some(thread) = machine.threads.get(shard).filter(|it| !it.has_halted) else {
        return;
    };
    let life = machine.life;
    let paused_until = thread.paused_until.max(machine.paused_until);
    if paused_until > now_us {
        return host.schedule(paused_until, Event::Turn { life, shard });
    }
    let had_no_input = thread.inbox.is_empty() && thread.remote_results.is_empty();
    let was_stalled = machine.shards[shard].waits_for_room();
    let out = handle_inputs(host, shard);
    if !was_stalled && host.machine().shards[shard].waits_for_room() {
        host.count("ring-stalled");
    }
    check(host, shard, &out);
    let uses_store = remote::carry_out(host, shard);
    schedule_next(
        host,
        shard,
        had_no_input && !uses_store && out == Effects::default(),
    );
    let is_silent = out.replies.is_empty() && out.neighbours.is_empty();
    if is_silent && out.notes.contains(&Note::DuplicateSequence) {
        host.count("parked-duplicate");
    }
    carry_out(host, shard, out);
    rows::check(host, shard);
    host.look_at_waiting_links(shard);
    host.turned(shard);
}

fn handle_inputs(host: &mut impl Host, index: usize) -> Effects {
    let now = host.now();
    let now_us = host.now_us();
    let Parts { machine, draws, .. } = host.parts();
    let actor = machine.actor(index);
    let mut draw = draws.of("turn", machine.key(index));
    let size = if draw.chance(1, 3) {
        1
    } else {
        draw.between(1, 16)
    };
    let thread = &mut machine.threads[index];
    let shard = &machine.shards[index];
    thread.is_scheduled = false;
    machine.prompt.look(now_us, index, shard);
    if shard.appetite().large_bytes.contains(&0) {
        thread.full_us = now_us;
    }
    let mut out = Effects::default();
    for _ in 0..size {
        let Some(input) = host.parts().machine.threads[index].inbox.pop_front() else {
            break;
        };
        host.handling(index, &input);
        let Parts { machine, trace, .. } = host.parts();
        trace.event(actor, Kind::Input, &input, || short(&input));
        machine.prompt.given(now_us, &input);
        machine.shards[index].handle(now, input, &mut out);
        machine.inputs += 1;
    }
    remote::handle_results(host, index, now);
    host.parts().machine.shards[index].settle(now, &mut out);
    out
}

/// Checks the shard's own invariants, and that nothing in the shard waits needlessly.
fn check(host: &mut impl Host, index: usize, out: &Effects) {
    let now_us = host.now_us();
    let looks_inside = host.looks_inside();
    let machine = host.parts().machine;
    let thread = &mut machine.threads[index];
    let shard = &machine.shards[index];
    machine.prompt.look(now_us, index, shard);
    thread.turns += 1;
    if looks_inside {
        match thread.turns % CHECK_ALL_EVERY {
            0 => shard.check(),
            _ => shard.check_turn(),
        }
        thread.in_vain = if shard.waits_in_vain() {
            thread.in_vain + 1
        } else {
            0
        };
        if thread.in_vain == 3 {
            let text = format!("shard {index}: something waits for room that is there");
            host.violate("waits-in-vain", text);
        }
    }
    host.settled(index, out);
}

/// Schedules the shard's next turn: at once if it has more inputs, and at its next deadline.
fn schedule_next(host: &mut impl Host, shard: usize, was_idle: bool) {
    let now_us = host.now_us();
    let machine = host.parts().machine;
    let deadline = machine.shards[shard].next_deadline();
    let deadline_us = deadline.map(|at| machine.clock.when_us(at).max(now_us + 1));
    let life = machine.life;
    let thread = &mut machine.threads[shard];
    let spins = was_idle && deadline_us.is_some_and(|at| at < now_us + SPIN_US);
    thread.spins = if spins { thread.spins + 1 } else { 0 };
    if thread.spins == SPINS_MAX {
        let text = format!("shard {shard} takes turn after turn, and does nothing");
        return host.violate("busy-loop", text);
    }
    let timer_us = deadline_us.filter(|at| thread.timer_us.is_none_or(|it| *at < it));
    thread.timer_us = timer_us.or(thread.timer_us);
    if !thread.inbox.is_empty() {
        thread.is_scheduled = true;
        host.schedule(now_us + 1, Event::Turn { life, shard });
    }
    if let Some(at_us) = timer_us {
        host.schedule(at_us, Event::Timer { life, shard, at_us });
    }
}

/// Returns the message of a panic.
pub fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("a panic without a text").to_string()
}
