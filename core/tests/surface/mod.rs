//! Tests the APIs other than plain produce and fetch on one broker: configs, fetch sessions and groups.

mod attempts;
mod broker;
mod compacted;
mod configs;
mod conversion;
mod crowds;
mod describing;
mod downgrades;
mod expiry;
mod groups;
mod joining;
mod members;
mod mirror;
mod operating;
mod queues;
mod retention;
mod sessions;
mod share_groups;
mod sole_voter;
mod transaction_topic;
mod transactional;
mod transactional_offsets;
mod transactions;
mod worker;
