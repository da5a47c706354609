//! Tests of the HTTP API.

mod access;
mod admin;
mod consumers;
mod forms;
mod produce;
mod search;
mod tail;
mod web;
