//! Tests the consensus core through its public inputs and outputs.

/// Builds a slice of `(name, function)` pairs from test functions.
#[cfg(feature = "mutants")]
macro_rules! named {
    ($($test:ident),+ $(,)?) => {
        &[$((stringify!($test), $test)),+]
    };
}

mod bandwidth;
mod basics;
mod changing;
mod chaos;
mod cluster;
mod copies;
mod disk;
mod distance;
mod earlier_lives;
mod encodings;
mod faults;
mod founding;
mod guarded;
mod hostile;
mod limits;
mod merging;
#[cfg(feature = "mutants")]
mod mutants;
mod newcomers;
mod rereading;
mod restoring;
mod time;
mod traps;
