//! Logins, ACLs and quotas on a broker with two shards.

mod admin;
mod broker;
mod logins;
mod mirror;
mod queues;
mod quotas;
mod requests;
mod rights;
mod transactions;
