//! The newest feature level that this process supports.

use {mosaik_state::cluster::Level, std::sync::LazyLock};

/// Returns [`Level::NEWEST`], or [`Level::PRETENDED`] if `MOSAIK_PRETEND_LEVEL` has that number.
/// The variable lets tests run this build as the next release.
pub fn newest() -> Level {
    static NEWEST: LazyLock<Level> =
        LazyLock::new(|| match super::variables::text("MOSAIK_PRETEND_LEVEL") {
            Some(number) if number == Level::PRETENDED.to_string() => Level::PRETENDED,
            _ => Level::NEWEST,
        });
    *NEWEST
}
