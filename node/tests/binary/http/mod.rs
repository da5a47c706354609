//! Tests of the HTTP API.

mod access;
mod consumers;
mod produce;
mod tail;
mod web;
