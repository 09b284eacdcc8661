//! Warns of policies whose measurements do not identify a program.
//!
//! Each stage of the boot measures the next. A stage that a policy leaves open can therefore put any
//! value into the later registers.

use {
    super::MeasurementsCriteria,
    core::sync::atomic::{AtomicU32, Ordering},
};

/// The registers, with the stage that each identifies if it is part of the chain.
const REGISTERS: [(&str, Option<&str>); 5] = [
    ("MRTD", Some("firmware")),
    ("RTMR0", None),
    ("RTMR1", Some("kernel")),
    ("RTMR2", Some("program")),
    ("RTMR3", None),
];

/// Checks each variant together with the baseline. Each set of registers is reported once per
/// process, because this runs for every ticket.
pub(super) fn warn(baseline: &MeasurementsCriteria, variants: &[MeasurementsCriteria]) {
    static CHECKED: AtomicU32 = AtomicU32::new(0);
    for variant in variants
        .iter()
        .chain(variants.is_empty().then_some(baseline))
    {
        let set = named_by(baseline) | named_by(variant);
        if CHECKED.fetch_or(1 << set, Ordering::Relaxed) & (1 << set) == 0 {
            warn_of(set);
        }
    }
}

/// Returns a bit for each of the [`REGISTERS`] that `criteria` constrain.
fn named_by(criteria: &MeasurementsCriteria) -> u32 {
    let registers = [criteria.mrtd].into_iter().chain(criteria.rtmr);
    registers.rfold(0, |set, it| set << 1 | u32::from(it.is_some()))
}

fn warn_of(set: u32) {
    let (mut named, mut missing, mut first_open) = (Vec::new(), Vec::new(), None);
    for (bit, (register, stage)) in REGISTERS.into_iter().enumerate() {
        if set & (1 << bit) != 0 {
            named.push(register);
        } else if stage.is_some() {
            missing.push(register);
            first_open = first_open.or(stage);
        }
    }
    if let Some(stage) = first_open {
        let (named, missing) = (named.join(" and "), missing.join(" and "));
        tracing::warn!(
            "a TDX policy or one of its variants names {named} only, so any {stage} can pose as the \
             intended guest; name {missing}, too"
        );
    }
}
