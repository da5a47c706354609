//! The clients of share groups. They read the topics of the other clients, and `check/queues/` judges what they get.

mod operator;
mod worker;

pub use operator::QueueOperator;
pub use worker::Worker;
