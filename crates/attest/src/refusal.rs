//! [`Refusal`]: reasons for rejecting evidence.

use {
    crate::{MAX_EVIDENCE, Platform},
    chrono::{DateTime, TimeDelta, Utc},
};

/// The reason why a peer's evidence was rejected.
///
/// The reason is meant for the local operator. It is not sent to the peer, which may be an
/// attacker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The evidence is longer than [`MAX_EVIDENCE`].
    #[error("the evidence has {0} bytes; the limit is {MAX_EVIDENCE}")]
    TooLarge(usize),
    /// The ticket, its evidence or another input cannot be parsed.
    #[error("malformed input: {0}")]
    Malformed(String),
    /// The evidence comes from a different platform than the policy expects.
    #[error("the evidence comes from {0}")]
    OtherPlatform(Platform),

    /// The evidence's report data does not match the ticket's statement or the channel, so the
    /// evidence was produced for another ticket or connection.
    #[error("the evidence does not cover the statement (report data differ)")]
    ReportData,
    /// The ticket belongs to another peer.
    #[error("the ticket belongs to another peer")]
    OtherPeer,
    /// The ticket belongs to another network.
    #[error("the ticket belongs to another network")]
    OtherNetwork,
    /// The ticket has expired.
    #[error("the ticket expired at {0}")]
    Expired(DateTime<Utc>),
    /// The ticket's issue time is in the future.
    #[error("the ticket was issued at {0}, which is in the future; check the clocks")]
    FromTheFuture(DateTime<Utc>),
    /// The ticket's lifetime is longer than the policy allows.
    #[error("the ticket is valid for {0}, longer than allowed")]
    TooLong(TimeDelta),
    /// The ticket is older than the policy allows.
    #[error("the ticket was issued at {0}, too long ago")]
    TooOld(DateTime<Utc>),

    /// The peer did not generate its secret key itself, so others may know the key.
    #[error(
        "the peer did not generate its own key, so others may use its ticket; start it without a \
         secret key or a data directory, or call allow_provided_keys, which keeps the policy's id"
    )]
    ProvidedKey,

    /// There is no collateral for this processor family, so its security status is unknown.
    #[error(
        "there is no collateral for processors of the family {0}; add it to the collateral store"
    )]
    NoCollateral(String),
    /// The collateral has expired and must be refreshed.
    #[error("the collateral expired at {0}; fetch newer collateral")]
    CollateralExpired(DateTime<Utc>),
    /// The collateral is not valid yet.
    #[error("the collateral starts at {0}, which is in the future; check the clock")]
    CollateralFromTheFuture(DateTime<Utc>),
    /// The collateral is older than previously seen collateral.
    #[error("the collateral is older than a previous version ({what} {have}, seen {seen})")]
    CollateralRolledBack {
        /// The part of the collateral whose version number decreased.
        what: &'static str,
        /// The version number in the rejected collateral.
        have: u64,
        /// The highest version number seen so far.
        seen: u64,
    },
    /// The collateral does not chain to the trust anchor.
    #[error("the collateral was signed by another authority")]
    CollateralIssuer,
    /// The collateral was changed after it was signed.
    #[error("invalid collateral signature: {0}")]
    CollateralSignature(&'static str),

    /// Neither the evidence nor the collateral chains to the trust anchor. Either both are test
    /// data, or the verifier trusts the wrong root.
    #[error("neither the evidence nor the collateral chains to the trust anchor")]
    OtherRoot,
    /// The processor's certificate does not chain to the trust anchor.
    #[error("the evidence does not chain to the trust anchor")]
    QuoteIssuer,
    /// The vendor has revoked the processor's certificate.
    #[error("the vendor has revoked the processor's certificate")]
    CertificateRevoked,
    /// The vendor has revoked the authority that certified the processor.
    #[error("the vendor has revoked the authority that certified the processor")]
    AuthorityRevoked,
    /// A certificate in the evidence is expired or not valid yet.
    #[error("a certificate of the evidence is not valid at this time")]
    CertificateExpired,
    /// The quoting enclave, which signs quotes, does not match the identity that the vendor
    /// publishes.
    #[error("the quoting enclave is not the vendor's: {0}")]
    QuotingEnclave(&'static str),
    /// The quoting enclave is older than every version that the vendor lists.
    #[error("the quoting enclave is too old (version {0})")]
    QuotingEnclaveTooOld(u16),
    /// The signature of the evidence is invalid.
    #[error("the signature of the evidence is wrong")]
    Signature,

    /// The certificate belongs to a different processor or firmware version.
    #[error("the certificate and the evidence name different processors ({0})")]
    OtherProcessor(&'static str),

    /// None of the supplied certificates is for the key that signed the report.
    #[error(
        "the report was not signed with the certificate's key; the certificate is for another \
         processor or firmware, or the report was altered"
    )]
    OtherKey,
    /// The report is signed with a cloud provider's key (VLEK), whose authority is not trusted.
    #[error(
        "the report is signed with a cloud provider's key (VLEK), and its authority is not \
         configured; see Authorities::allow_vlek"
    )]
    NoVlekAuthority,
    /// The host hides the processor's id, so it may be on the policy's deny list.
    #[error("the host hides the processor's id, so the policy's deny list cannot be applied")]
    HiddenProcessor,

    /// The CCA token has a profile whose claims this version cannot interpret.
    #[error("the token has the unknown profile {0:?}")]
    UnknownProfile(String),
    /// The policy has no key for the CCA platform with this instance id.
    #[error("the token comes from the platform {0}, which is not among the trusted platform keys")]
    UnknownPlatformKey(String),

    /// The processor's firmware is older than every version that the vendor lists.
    #[error("the processor's firmware is below every level that the vendor lists")]
    BelowAllLevels,
    /// The processor lacks security updates.
    #[error("the processor lacks security updates ({})", .0.join(", "))]
    OutOfDate(Vec<String>),
    /// The processor has vulnerabilities that need software mitigations.
    #[error("the processor needs software hardening ({})", .0.join(", "))]
    HardeningNeeded(Vec<String>),
    /// The machine is configured in an unsafe way.
    #[error("the machine's configuration is insecure ({})", .0.join(", "))]
    ConfigurationNeeded(Vec<String>),
    /// The guest was launched before an update of the TDX module.
    #[error("the guest must be relaunched to apply a TDX module update")]
    RelaunchAdvised,
    /// The vendor has revoked the firmware version, so the processor's keys cannot be trusted.
    #[error("the vendor has revoked the processor's firmware")]
    Revoked,

    /// The guest runs in debug mode, so the host can read its memory.
    #[error("the guest runs in debug mode, so its host can read its memory")]
    Debug,
    /// The guest can be moved to another machine.
    #[error("the guest can be migrated")]
    Migratable,
    /// A service guest (service TD) is bound to the guest and has privileges over it.
    #[error("a service TD is bound to the guest")]
    ServiceGuest,
    /// The host can inject faults into the guest's memory accesses.
    #[error("the guest runs without SEPT_VE_DISABLE")]
    MemoryFaults,
    /// The evidence was requested from a less privileged level (VMPL) than the policy allows.
    #[error("the evidence was made for level {0} of the guest, which is not trusted")]
    PrivilegeLevel(u32),
    /// The guest has attributes that the policy does not allow.
    #[error("the guest has attributes that are not allowed: {0:#x}")]
    Attributes(u64),

    /// The policy does not require any measurement, so it would admit every program.
    #[error("the policy names no measurement; use any_genuine() to admit every program")]
    NoCriteria,
    /// An SEV-SNP or CCA policy neither has a rule for the firmware nor allows any. Holds the
    /// firmware that the evidence reports.
    #[error(
        "the policy has no rule for the firmware, which is {0}; add one with require_firmware \
         (SEV-SNP) or allow_firmware (CCA), or call allow_any_firmware, which keeps the policy's id"
    )]
    NoFirmwareRule(String),
    /// An SEV-SNP report was verified without revocation lists, and without a waiver.
    #[error(
        "there are no lists of the authorities that AMD has revoked; supply them with \
         Snp::with_revocation_lists, or call Requirements::allow_revoked_authorities, both of which \
         keep the policy's id"
    )]
    NoRevocationLists,
    /// A TDX policy, or one of its variants, leaves out RTMR0.
    #[error(
        "the policy or one of its variants does not name RTMR0, so a host could supply code to the \
         guest's kernel; name RTMR0, or call allow_any_rtmr0, which keeps the policy's id"
    )]
    UnnamedRtmr0,
    /// A TDX policy, or one of its variants, leaves out a stage of the boot.
    #[error(
        "the policy or one of its variants does not name {missing}, so any {stage} could pose as \
         the intended guest; name {missing}, or call allow_unnamed_stages, which keeps the policy's id"
    )]
    UnnamedStage {
        /// The first stage that is left out: `firmware`, `kernel` or `program`.
        stage: &'static str,
        /// The registers that the policy lacks.
        missing: String,
    },
    /// A measurement does not match the policy. Holds the register's name and its actual value.
    #[error("{0} is {1}, which the policy does not allow")]
    Measurement(&'static str, String),

    /// The processor is on the policy's deny list.
    #[error("the processor {0} is on the policy's deny list")]
    DeniedProcessor(String),

    /// Verification failed for a reason that no other variant covers.
    #[error("the evidence is refused: {0}")]
    Other(String),
}

/// Returns [`Refusal::Malformed`] with this text.
pub(crate) fn malformed(what: impl Into<String>) -> Refusal {
    Refusal::Malformed(what.into())
}

impl Refusal {
    /// Returns the metric label for this kind of refusal.
    pub const fn label(&self) -> &'static str {
        match self {
            Self::TooLarge(_) => "too_large",
            Self::Malformed(_) => "malformed",
            Self::OtherPlatform(_) => "other_platform",
            Self::ReportData => "report_data",
            Self::OtherPeer => "other_peer",
            Self::OtherNetwork => "other_network",
            Self::Expired(_) => "expired",
            Self::FromTheFuture(_) => "from_the_future",
            Self::TooLong(_) => "too_long",
            Self::TooOld(_) => "too_old",
            Self::ProvidedKey => "provided_key",
            Self::NoCollateral(_) => "no_collateral",
            Self::CollateralExpired(_) => "collateral_expired",
            Self::CollateralFromTheFuture(_) => "collateral_from_the_future",
            Self::CollateralRolledBack { .. } => "collateral_rolled_back",
            Self::CollateralIssuer => "collateral_issuer",
            Self::CollateralSignature(_) => "collateral_signature",
            Self::OtherRoot => "other_root",
            Self::QuoteIssuer => "quote_issuer",
            Self::CertificateRevoked => "certificate_revoked",
            Self::AuthorityRevoked => "authority_revoked",
            Self::CertificateExpired => "certificate_expired",
            Self::QuotingEnclave(_) => "quoting_enclave",
            Self::QuotingEnclaveTooOld(_) => "quoting_enclave_too_old",
            Self::Signature => "signature",
            Self::BelowAllLevels => "below_all_levels",
            Self::OutOfDate(_) => "out_of_date",
            Self::HardeningNeeded(_) => "hardening_needed",
            Self::ConfigurationNeeded(_) => "configuration_needed",
            Self::RelaunchAdvised => "relaunch_advised",
            Self::Revoked => "revoked",
            Self::Debug => "debug",
            Self::Migratable => "migratable",
            Self::ServiceGuest => "service_guest",
            Self::MemoryFaults => "memory_faults",
            Self::PrivilegeLevel(_) => "privilege_level",
            Self::OtherProcessor(_) => "other_processor",
            Self::UnknownProfile(_) => "unknown_profile",
            Self::UnknownPlatformKey(_) => "unknown_platform_key",
            Self::OtherKey => "other_key",
            Self::NoVlekAuthority => "no_vlek_authority",
            Self::HiddenProcessor => "hidden_processor",
            Self::Attributes(_) => "attributes",
            Self::NoCriteria => "no_criteria",
            Self::NoFirmwareRule(_) => "no_firmware_rule",
            Self::NoRevocationLists => "no_revocation_lists",
            Self::UnnamedRtmr0 => "unnamed_rtmr0",
            Self::UnnamedStage { .. } => "unnamed_stage",
            Self::Measurement(..) => "measurement",
            Self::DeniedProcessor(_) => "denied_processor",
            Self::Other(_) => "other",
        }
    }
}
