//! [`catch`]: runs a program's code, and tells where and why it has panicked.
//!
//! Only a panic hook sees the location, so this module adds one in front of the process's own.

use {
    crate::tables::Interrupted,
    core::{cell::Cell, fmt, panic::AssertUnwindSafe},
    serde::{Deserialize, Serialize},
    std::{panic, sync::Once},
};

/// Locations and messages are replicated, and are cut to this length.
const MAX_CHARS: usize = 500;

thread_local! {
    /// The location of this thread's latest panic.
    static LOCATION: Cell<Option<String>> = const { Cell::new(None) };
    /// Whether the process's own hook is left out, because a simulation expects panics.
    pub(crate) static IS_QUIET: Cell<bool> = const { Cell::new(false) };
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Panic {
    /// The file and the line. Callers may see this.
    pub(crate) location: String,
    /// May contain other clients' data, so only operators see this.
    pub(crate) message: String,
}

impl fmt::Display for Panic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "has panicked at {}: {}", self.location, self.message)
    }
}

/// The caller must not use what `code` has changed before a panic. A table's interruption is no
/// panic, and is passed on.
pub(crate) fn catch<T>(code: impl FnOnce() -> T) -> Result<T, Panic> {
    static HOOK: Once = Once::new();
    HOOK.call_once(add_hook);
    panic::catch_unwind(AssertUnwindSafe(code)).map_err(|payload| {
        if payload.is::<Interrupted>() {
            panic::resume_unwind(payload);
        }
        let message = payload.downcast_ref::<String>().map(String::as_str);
        let message = message.or_else(|| payload.downcast_ref::<&str>().copied());
        let cut = |text: &str| text.chars().take(MAX_CHARS).collect();
        Panic {
            location: cut(LOCATION.take().as_deref().unwrap_or("an unknown place")),
            message: cut(message.unwrap_or("the panic has no message")),
        }
    })
}

fn add_hook() {
    let next = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        let location = info.location();
        let location = location.map(|place| format!("{}:{}", place.file(), place.line()));
        // This fails only while the thread exits, when nobody asks for the location.
        let _ = LOCATION.try_with(|latest| latest.set(location));
        if !IS_QUIET.get() {
            next(info);
        }
    }));
}
