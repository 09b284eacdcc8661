//! The logging macros of the library's crates.
//!
//! Users filter logs by targets such as `mosaik::groups`, whichever crate holds the code. These macros
//! are `tracing`'s, with that target in place of the path of the calling module.

/// The path of a module, and the target of its events. The first row that matches applies.
const TARGETS: &[(&str, &str)] = &[
    ("mosaik_collections", "mosaik::collections"),
    ("mosaik_groups", "mosaik::groups"),
    ("mosaik_messaging", "mosaik"),
    (
        "mosaik_node::cluster::keeper",
        "mosaik::network::keepers::server",
    ),
    ("mosaik_node::cluster", "mosaik::network::keepers"),
    ("mosaik_node", "mosaik::network"),
    ("mosaik_peers", "mosaik"),
    ("mosaik_server", "mosaik::keepers"),
    ("mosaik_tee::zones", "mosaik::zones"),
    ("mosaik_tee", "mosaik::tee"),
    ("mosaik_topics", "mosaik::topics"),
];

/// Returns the target of `module` in two parts, or `None` for a module outside the table.
pub const fn target_of(module: &str) -> Option<(&'static str, &str)> {
    let mut rows = TARGETS;
    while let [(path, target), others @ ..] = rows {
        if let Some((start, rest)) = module.split_at_checked(path.len())
            && start.eq_ignore_ascii_case(path)
            && matches!(rest.as_bytes(), [] | [b':', ..])
        {
            return Some((target, rest));
        }
        rows = others;
    }
    None
}

/// Joins two texts at compile time. The libraries for this put unsafe code into each caller.
pub const fn join<const LENGTH: usize>((start, end): (&str, &str)) -> [u8; LENGTH] {
    let mut bytes = [0; LENGTH];
    let (left, right) = bytes.split_at_mut(start.len());
    left.copy_from_slice(start.as_bytes());
    right.copy_from_slice(end.as_bytes());
    bytes
}

/// Returns the target of the calling module, as a constant.
#[macro_export]
macro_rules! log_target {
    () => {{
        const PARTS: (&str, &str) = $crate::util::logging::target_of(module_path!())
            .expect("the crate has a row in `TARGETS`");
        const BYTES: [u8; PARTS.0.len() + PARTS.1.len()] = $crate::util::logging::join(PARTS);
        const TARGET: &str = match ::core::str::from_utf8(&BYTES) {
            Ok(target) => target,
            Err(_) => unreachable!(),
        };
        TARGET
    }};
}

#[macro_export]
macro_rules! error {
    ($($event:tt)+) => { ::tracing::error!(target: $crate::log_target!(), $($event)+) };
}

#[macro_export]
macro_rules! warn {
    ($($event:tt)+) => { ::tracing::warn!(target: $crate::log_target!(), $($event)+) };
}

#[macro_export]
macro_rules! info {
    ($($event:tt)+) => { ::tracing::info!(target: $crate::log_target!(), $($event)+) };
}

#[macro_export]
macro_rules! debug {
    ($($event:tt)+) => { ::tracing::debug!(target: $crate::log_target!(), $($event)+) };
}

#[macro_export]
macro_rules! trace {
    ($($event:tt)+) => { ::tracing::trace!(target: $crate::log_target!(), $($event)+) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_starts_with_the_name_of_the_library() {
        assert_eq!(log_target!(), "mosaik::util::logging::tests");
        for (path, target) in TARGETS {
            assert_eq!(target_of(path), Some((*target, "")));
            assert_eq!(target_of(&format!("{path}::a")), Some((*target, "::a")));
        }
        for module in ["shop", "mosaik_http::routes", "mosaik_peers_demo"] {
            assert_eq!(target_of(module), None);
        }
    }
}
