//! Catches panics in the application's admission callbacks, so that a peer that triggers one cannot
//! kill the task that admits all peers.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind},
};

/// Evaluates an application predicate. A panic is logged and counts as `false`.
pub(crate) fn is_met(what: &'static str, predicate: impl FnOnce() -> bool) -> bool {
    ask(what, predicate).unwrap_or(false)
}

/// Runs a callback. On panic, logs an error and returns `None`, which callers treat as rejection.
pub fn ask<T>(what: &'static str, callback: impl FnOnce() -> T) -> Option<T> {
    // `AssertUnwindSafe` is acceptable here: if the callback panics, keeping its own state
    // consistent is the application's responsibility.
    let result = catch_unwind(AssertUnwindSafe(callback));
    result
        .inspect_err(|panic| {
            let message = text(&**panic);
            error!(message, "{what} panicked; peer rejected");
        })
        .ok()
}

fn text(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("non-string panic payload")
}
