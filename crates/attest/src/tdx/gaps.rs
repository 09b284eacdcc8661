//! Refuses policies whose measurements do not identify a program.
//!
//! Each stage of the boot measures the next. A stage that a policy leaves open can therefore put any
//! value into the later registers. RTMR0 is no stage, but covers the host's ACPI tables, whose code the
//! kernel runs.

use {super::MeasurementsCriteria, crate::Refusal};

/// The registers of the chain, each with the stage that it identifies.
const STAGES: [(&str, &str); 3] = [
    ("MRTD", "firmware"),
    ("RTMR1", "kernel"),
    ("RTMR2", "program"),
];

/// Checks each variant together with the baseline.
pub(super) fn check_stages(
    baseline: &MeasurementsCriteria,
    variants: &[MeasurementsCriteria],
) -> Result<(), Refusal> {
    let named_by =
        |criteria: &MeasurementsCriteria| [criteria.mrtd, criteria.rtmr[1], criteria.rtmr[2]];
    for variant in variants
        .iter()
        .chain(variants.is_empty().then_some(baseline))
    {
        let named = named_by(baseline).into_iter().zip(named_by(variant));
        let open = named
            .zip(STAGES)
            .filter_map(|(named, stage)| (named == (None, None)).then_some(stage));
        let (registers, stages): (Vec<_>, Vec<_>) = open.unzip();
        if let Some(&stage) = stages.first() {
            let missing = registers.join(" and ");
            return Err(Refusal::UnnamedStage { stage, missing });
        }
    }
    Ok(())
}

/// Checks that the baseline names RTMR0, or else every variant.
pub(super) fn check_rtmr0(
    baseline: &MeasurementsCriteria,
    variants: &[MeasurementsCriteria],
) -> Result<(), Refusal> {
    let names = |criteria: &MeasurementsCriteria| criteria.rtmr[0].is_some();
    let is_named = names(baseline) || !variants.is_empty() && variants.iter().all(names);
    is_named.ok_or(Refusal::UnnamedRtmr0)
}
