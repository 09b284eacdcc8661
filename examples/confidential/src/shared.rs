//! The definitions on which the guest and the host program agree.

use mosaik::{
    Network,
    functions::FunctionDef,
    network::{NetworkBuilder, Preset},
    tdx::Measurement,
    tickets::Tdx,
};

pub(crate) type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Takes a secret word, and returns how often the guests have been given that word.
pub(crate) const COUNT: FunctionDef<String, u64, String> =
    FunctionDef::with_function_id(mosaik::id!("confidential.count"));

pub(crate) fn network<'s>(seeds: impl IntoIterator<Item = &'s str>) -> Result<NetworkBuilder> {
    // Only the preset `Internet` fetches Intel's collateral by itself.
    let preset = if cfg!(feature = "simulated") {
        Preset::Isolated
    } else {
        Preset::Internet
    };
    // The host can read an image, so a guest has no place for a network key. The policy protects the
    // map and the function instead.
    let mut builder = Network::builder("confidential").open().with_preset(preset);
    for seed in seeds.into_iter().filter(|seed| !seed.is_empty()) {
        builder = builder.with_seed(seed.parse()?);
    }
    Ok(builder)
}

/// Admits the guests of one image on one kind of machine. The name keeps the ids of the function and the map
/// the same in every image.
pub(crate) fn policy([firmware, kernel, program]: [Measurement; 3], machine: Measurement) -> Tdx {
    Tdx::new()
        .named("confidential")
        .require_mrtd(firmware)
        .require_rtmr0(machine)
        .require_rtmr1(kernel)
        .require_rtmr2(program)
}
