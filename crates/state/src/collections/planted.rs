//! Faults that seeded tests plant in the rules of collections.

#[cfg(feature = "planted")]
thread_local! {
    /// The rule that a test has switched off, to show that the simulation notices.
    pub static PLANTED: core::cell::Cell<&'static str> = const { core::cell::Cell::new("") };
}

#[cfg(feature = "planted")]
pub fn planted(fault: &str) -> bool {
    PLANTED.get() == fault
}

#[cfg(not(feature = "planted"))]
pub const fn planted(_: &str) -> bool {
    false
}

/// Returns the seeds that a test runs without a fault.
#[cfg(feature = "planted")]
pub fn seeds() -> core::ops::Range<u64> {
    0..std::env::var("MOSAIK_COLLECTION_SEEDS").map_or(500, |it| it.parse().unwrap())
}
