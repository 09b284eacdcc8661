//! Store tests that spawn no child processes.
//!
//! Tests that spawn processes have their own binaries, because a new child briefly inherits the
//! file locks of every store that is open in its parent.

mod common;

mod integration {
    mod assembly;
    mod compacted;
    mod conformance;
    mod damage;
    mod faults;
    mod observed;
    mod power_cut;
    mod scrub;
    mod sealed;
    #[cfg(feature = "tables")]
    mod table_files;
    mod tables;
    #[cfg(unix)]
    mod unsynced;
}
