//! Runs the load of `seedlog bench mixed` on three brokers in memory.
//!
//! `.ci/instructions/run` counts the instructions in `cluster::counted_turn`. They cover core, net and the allocator,
//! from a producer's bytes through both followers to a consumer's response. Every run makes the same choices.

mod cluster;
mod load;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let numbers = Vec::from_iter(std::env::args().skip(1).map(|it| it.parse::<u16>()));
    let [
        Ok(topics @ 1..),
        Ok(partitions @ 3..),
        Ok(producers @ 1..),
        Ok(batches),
    ] = numbers[..]
    else {
        eprintln!("usage: seedlog-instructions TOPICS PARTITIONS_OF_EACH PRODUCERS BATCHES");
        std::process::exit(2);
    };
    let mut load = load::Load::new(topics, partitions.into(), producers.into());
    // The first batch of a partition allocates its tables.
    load.run(2 * u64::from(topics) * u64::from(partitions));
    load.cluster.is_counted = true;
    load.run(batches.into());
}
