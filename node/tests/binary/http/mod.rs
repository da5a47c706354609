//! Tests of the HTTP API.

mod access;
mod consumers;
mod forms;
mod produce;
mod tail;
mod web;
