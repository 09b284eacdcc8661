//! The type of a deployment's messages.

use {
    core::fmt::Display,
    mosaik::{UniqueId, deployments::Configuration},
};

/// A message that always encodes to the same number of bytes, so that its size reveals nothing.
pub trait ShuffleDatum: Sized + Send + 'static {
    /// Names the type. It is part of the deployment's id; change it when the encoding changes.
    const TYPE_TAG: UniqueId;
    /// The size of every encoded value.
    const WIRE_SIZE: usize;

    /// Encodes the value in exactly [`ShuffleDatum::WIRE_SIZE`] bytes.
    fn encode(&self) -> Vec<u8>;

    /// Decodes that many bytes. Any client can have written them.
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError>;
}

/// A message's bytes are not a valid value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed message: {0}")]
pub struct DecodeError(pub String);

impl DecodeError {
    /// Creates the error from its cause.
    pub fn new(cause: impl Display) -> Self {
        Self(cause.to_string())
    }
}

/// The constants of a [`ShuffleDatum`], as a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Configuration)]
pub struct DatumType {
    /// See [`ShuffleDatum::TYPE_TAG`].
    #[content(1)]
    pub message_type: UniqueId,
    /// See [`ShuffleDatum::WIRE_SIZE`].
    #[content(2)]
    pub message_size: u32,
}

impl DatumType {
    /// Describes `D`.
    pub fn of<D: ShuffleDatum>() -> Self {
        Self {
            message_type: D::TYPE_TAG,
            message_size: D::WIRE_SIZE.try_into().unwrap_or(u32::MAX),
        }
    }
}
