//! Tests of the HTTP API.

mod access;
mod admin;
mod consumers;
mod forms;
mod produce;
mod queues;
mod search;
mod tail;
mod web;
