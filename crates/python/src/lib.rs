//! `mosaik_net._native`, on which the Python package in `python/` is built (ADR 42).
//!
//! No tokio thread calls Python or owns a Python object. Handles exchange dynamic values, which `codec`
//! converts on the calling thread. A method that waits returns an `operation`, which that thread polls.
//! `python/mosaik_net/_native.pyi` describes this module.

#![expect(
    clippy::needless_pass_by_value,
    reason = "PyO3 extracts owned arguments"
)]

mod cluster;
mod codec;
mod collections;
mod exclusive;
mod failure;
mod functions;
mod job;
mod logging;
mod machines;
mod node;
mod operation;
mod runtime;
mod settings;
mod streams;
mod testing;
mod tickets;
mod topics;
mod work;

use {
    pyo3::prelude::*,
    std::{ffi::OsString, io::Write},
};

/// Runs the command-line tool, and returns its exit code.
#[pyfunction]
fn run_tool(py: Python<'_>, arguments: Vec<OsString>) -> u8 {
    let code = py.detach(|| mosaik_cli::main(arguments));
    // A Rust program does the same at its exit, where nobody can be told of a failure.
    let _ = std::io::stdout().flush();
    code
}

#[pymodule(gil_used = true)]
mod _native {
    #[pymodule_export]
    use super::{
        cluster::Cluster,
        codec::{Codec, Data},
        collections::{Claims, Entries, Guard, Lock, Map, Migration, OldEntry, PendingJobs, Queue},
        functions::{Caller, Handler, Request, Responses},
        job::{Job, Token},
        logging::{logged, set_log_level, take_logs},
        machines::{History, Machine},
        node::Node,
        operation::{Operation, Wakeups},
        run_tool,
        runtime::{begin_exit, note_fork},
        streams::{Consumer, Producer},
        testing::TestServer,
        tickets::{Validator, issue_ticket},
        topics::{PendingItems, Reader, Topic, Worker, list_topics},
    };

    #[pymodule_export]
    const VERSION: &str = env!("CARGO_PKG_VERSION");
}
