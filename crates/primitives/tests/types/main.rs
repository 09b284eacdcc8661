//! A value means the same to every reader, whatever its serde type.

mod kinds;
mod properties;
mod versions;

#[allow(dead_code, clippy::all, clippy::pedantic, reason = "generated")]
mod sample {
    use crate::properties::*;
    include!("sample.in");
}

use properties::{Case, Released};

/// Here, `released.txt` stands for the release.
#[expect(
    clippy::extra_unused_type_parameters,
    reason = "`cargo xtask types` has the real function"
)]
const fn released<T>() -> Option<Released> {
    None
}

// Guarantees: S1
#[test]
fn values_keep_their_meaning_and_shapes_and_keys_keep_their_released_bytes() {
    let cases = [kinds::cases(), sample::cases()];
    let lines: String = cases.iter().flatten().map(Case::check).collect();
    assert_eq!(lines, include_str!("released.txt"));
}
