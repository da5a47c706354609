//! The metrics of the process: Prometheus's standard `process_*` ones, and the lines of its log.

use std::{fmt, fs};

use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, getrlimit};
use seedlog_base::logging::{rate_limit, writer};

use crate::metrics::page::Page;

/// Writes the figures that Linux reports. Without `/proc` most are absent.
pub fn write_process(page: &mut Page) -> fmt::Result {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The program's name, which is field 2 of proc_pid_stat(5), may contain anything.
    let fields = Vec::from_iter(
        stat.rsplit(')')
            .next()
            .unwrap_or_default()
            .split_whitespace(),
    );
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    if let [
        Some(user),
        Some(system),
        Some(threads),
        Some(mapped),
        Some(resident),
    ] = [14, 15, 20, 23, 24].map(field)
    {
        let seconds = (user + system) as f64 / clock_ticks_per_second() as f64;
        page.counter("process_cpu_seconds", "User and system CPU time", seconds)?;
        page.gauge("process_threads", "Threads", threads)?;
        page.gauge("process_virtual_memory_bytes", "Virtual memory", mapped)?;
        page.gauge(
            "process_resident_memory_bytes",
            "Resident memory",
            resident * page_size() as u64,
        )?;
    }
    if let Ok(files) = fs::read_dir("/proc/self/fd") {
        page.gauge("process_open_fds", "Open file descriptors", files.count())?;
    }
    match getrlimit(Resource::Nofile).current {
        Some(limit) => page.gauge(
            "process_max_fds",
            "The limit of open file descriptors",
            limit,
        ),
        None => Ok(()),
    }
}

/// Writes the counts of log lines.
pub fn write_log(page: &mut Page) -> fmt::Result {
    let by_level = writer::logged_lines()
        .map(|(level, count)| ([("level", level.as_str().to_lowercase())], count));
    page.counters("seedlog_log_lines", "Lines that were logged", by_level)?;
    page.counter(
        "seedlog_log_dropped_lines",
        "Log lines that standard error did not take",
        writer::dropped_lines(),
    )?;
    page.counter(
        "seedlog_log_suppressed_lines",
        "Log lines that a rate limit suppressed",
        rate_limit::suppressed_lines(),
    )
}
