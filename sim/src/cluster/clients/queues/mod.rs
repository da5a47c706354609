//! The clients of share groups. They read the topics of the other clients, and `check/queues/` judges what they get.

mod operator;
mod worker;
mod writer;

pub use operator::QueueOperator;
pub use worker::Worker;
pub use writer::LetterWriter;
