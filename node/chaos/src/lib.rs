//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! `seedlog chaos`: runs a user's program against three brokers that fail on purpose, and reports its mistakes.
//!
//! The brokers are ordinary `seedlog start` processes, and have no switch for faults. `faults.rs` schedules the
//! faults of a [`story`] or a seed, and `injector.rs` strikes with signals and admin requests. `aim.rs` adds the
//! faults that meet a service's dangerous moments. A relay stands before each broker (`relay/`). It loses, delays and
//! refuses requests, and records what clients have sent and been told (`history/`). `findings/` compares that history
//! with the brokers' logs, and `report/` presents the result. `run.rs` takes one run through its phases.
//!
//! One thread runs all of this. Only the blocking Kafka client (`admin.rs`) runs on others.
#![allow(missing_docs, reason = "the crate offers no API")]

mod admin;
mod aim;
mod app;
mod cluster;
mod control;
pub mod error;
mod faults;
mod feed;
mod findings;
pub mod guard;
mod history;
mod injector;
mod kind;
mod logs;
mod membership;
pub mod options;
mod port;
mod process;
mod refusals;
mod relay;
mod report;
mod run;
pub mod runner;
mod scratch;
mod scripts;
mod settle;
pub mod story;
mod supervisor;
