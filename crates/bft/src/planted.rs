//! Defects that the simulation plants on purpose, to show that its checkers notice them.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plant {
    AppliesTwice,
    TrustsOneStamp,
    StampsDespiteBacklog,
    OpensEarly,
    IgnoresDivergence,
    TrustsCheckpoints,
    TrustsReceipts,
    SkipsSignatures,
    ForgetsBlocks,
    TrustsOneVote,
    TrustsRosters,
    KeepsOldShares,
    FillsBlocks,
    VotesForAnyTime,
    DecodesByBuild,
    TrustsOneOffer,
    SignsNoFallback,
    HaltsOnQueries,
    LetsOneSenderWait,
    ReleasesSharesEarly,
    KeepsSlotOrder,
}

#[cfg(test)]
thread_local! {
    /// A simulated group runs on one thread.
    pub(crate) static PLANTED: core::cell::Cell<Option<Plant>> = const { core::cell::Cell::new(None) };
}

#[cfg(test)]
pub(crate) fn planted(plant: Plant) -> bool {
    PLANTED.get() == Some(plant)
}

#[cfg(not(test))]
pub(crate) const fn planted(_: Plant) -> bool {
    false
}
