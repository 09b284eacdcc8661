//! Warns of a UUID's text where a type has bytes without the mark of a UUID, as all types of earlier releases do.

use {
    crate::session::say,
    core::sync::atomic::{AtomicUsize, Ordering::Relaxed},
    mosaik::dynamic::Value,
};

/// The lines of one input are alike, so only the first UUIDs are examined.
static PROBES_LEFT: AtomicUsize = AtomicUsize::new(64);

/// `input` is JSON or a bare word, and `fits` checks a value against the type.
pub(crate) fn warn_if_unmarked(input: &str, fits: impl Fn(&Value) -> bool) {
    let is_uuid = |it: &&str| it.len() == 36 && it.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    let may_probe = |_: &&str| {
        PROBES_LEFT
            .try_update(Relaxed, Relaxed, |left| left.checked_sub(1))
            .is_ok()
    };
    let is_unmarked = |uuid: &&str| {
        let takes = |other: &str| {
            let start = uuid.as_ptr().addr() - input.as_ptr().addr();
            let (before, after) = (&input[..start], &input[start + uuid.len()..]);
            let probe = [
                before.trim_end_matches('"'),
                other,
                after.trim_start_matches('"'),
            ]
            .concat();
            Value::from_json(&probe).is_ok_and(|it| fits(&it))
        };
        takes("[0]") && takes("\"\"") && !takes("true")
    };
    if let Some(uuid) = input
        .split('"')
        .filter(is_uuid)
        .take_while(may_probe)
        .find(is_unmarked)
    {
        PROBES_LEFT.store(0, Relaxed);
        say!(
            "warning: {uuid:?} is taken as 36 bytes, because the type does not say that it has a UUID there. \
             If programs expect one, give its 16 bytes as an array of numbers"
        );
    }
}
