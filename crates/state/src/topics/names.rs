//! The names of topics and consumer groups.

use super::Refusal;

/// The suffix of the topic that holds another's dead letters.
pub const DEAD: &str = ".dead";
const MAX_NAME_BYTES: usize = 128;

/// Returns the topic whose access rules apply to `name`.
pub fn root(name: &str) -> &str {
    name.trim_end_matches(DEAD)
}

/// Checks the name of a topic or consumer group. The suffix for dead letters may exceed the limit.
pub fn check_name(name: &str) -> Result<(), Refusal> {
    let fits = (1..=MAX_NAME_BYTES).contains(&root(name).len()) && name.len() <= 2 * MAX_NAME_BYTES;
    if fits && name.trim() == name && !name.contains(char::is_control) {
        return Ok(());
    }
    Err(Refusal::Invalid(format!(
        "the name of a topic or consumer group must have 1 to {MAX_NAME_BYTES} bytes, without control characters or spaces at its ends"
    )))
}
