//! Names the tests that cost much processor time without a recorded reason.
//!
//! Times depend on the machine, so exceeding the budget never fails a run.

use super::costs::Cost;

const BUDGET_SECONDS: f64 = 20.0;
const FILE: &str = "xtask/costly-tests.txt";
const REASONS: &str = include_str!("../../costly-tests.txt");

/// Returns the tests that `reasons` lists, each on a line that an indented reason follows.
fn explained(reasons: &str) -> impl Iterator<Item = &str> {
    let is_reason = |line: &str| line.starts_with([' ', '\t']) && !line.trim().is_empty();
    let pairs = reasons.lines().zip(reasons.lines().skip(1));
    pairs
        .filter(move |(line, next)| !is_reason(line) && is_reason(next))
        .map(|(name, _)| name.trim())
}

fn unexplained<'t>(reasons: &str, tests: &'t [Cost]) -> impl Iterator<Item = &'t Cost> {
    tests.iter().filter(move |(name, seconds)| {
        *seconds > BUDGET_SECONDS && !explained(reasons).any(|listed| listed == name)
    })
}

pub(super) fn warnings(tests: &[Cost]) -> impl Iterator<Item = String> {
    unexplained(REASONS, tests).map(|(name, seconds)| {
        format!(
            "over budget: {name} took {seconds:.1} processor seconds; \
             bring the test under {BUDGET_SECONDS}, or record the reason in {FILE}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_costly_tests_without_a_reason_are_named() {
        let reasons = "# comment\r\na/b known \r\n\twhy,\r\n  at length\r\na/b bare\r\n \r\n";
        let tests = [
            ("a/b known", 90.0),
            ("a/b known_too", 20.1),
            ("a/b bare", 30.0),
            ("a/b cheap", 20.0),
        ];
        let tests = tests.map(|(name, seconds)| (name.to_owned(), seconds));
        let named = unexplained(reasons, &tests).map(|(name, _)| name);
        assert_eq!(named.collect::<Vec<_>>(), ["a/b known_too", "a/b bare"]);
    }
}
