//! Tests of the HTTP API.

mod access;
pub mod admin;
mod confluent;
mod consumers;
mod dead_letters;
mod forms;
mod previews;
mod produce;
mod queues;
mod registry;
mod rights;
mod search;
mod slips;
pub mod tail;
pub mod web;
