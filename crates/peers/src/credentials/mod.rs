//! Secures a network with one file for each service.

#[doc(hidden)]
mod access;
mod certificate;
#[doc(hidden)]
mod decisions;
mod file;
#[doc(hidden)]
mod gate;
pub mod guest;
#[doc(hidden)]
mod permits;
mod refusals;
mod restores;
mod services;
#[cfg(test)]
mod tests;
pub mod token;
#[doc(hidden)]
mod validator;

pub use {
    access::{Access, Notice, Version},
    certificate::is_credential,
    decisions::Refused,
    gate::{Gate, Owner, Side, Terms},
    permits::{MAX_QUESTIONS, Question, Verdicts},
    services::Services,
    validator::Required,
};
pub use {
    certificate::Holder,
    file::{Credentials, Error, Root},
};

/// Runs the decoders of files, tickets and notices.
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub fn fuzz(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    [
        text.parse::<Credentials>().is_ok(),
        text.parse::<Root>().is_ok(),
        text.parse::<token::TokenInfo>().is_ok(),
        certificate::Presented::verify(bytes, &[]).is_ok(),
        postcard::from_bytes::<Notice>(bytes).is_ok(),
        guest::verify(
            bytes,
            &"fuzz".into(),
            &iroh::SecretKey::from_bytes(&[1; 32]).public(),
        )
        .is_some(),
    ]
    .contains(&true)
}
