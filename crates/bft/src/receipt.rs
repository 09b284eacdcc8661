//! [`Receipt`]: the group's proof of what an envelope did. The manual specifies the bytes.

use {
    crate::{
        certificate::{self, Certificate, Tree},
        envelope::{Body, Head, Sealing},
        fields::{Fields, put_sized},
        keys::ReceiptKey,
        limits::system_time,
        machine::decode_whole,
    },
    bytes::{BufMut, Bytes, BytesMut},
    mosaik::{Datum, Digest, GroupId, PeerId},
    std::time::SystemTime,
};

const VERSION: u8 = 1;

/// What became of one command or query.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome<R> {
    /// The machine applied the command, and returned this result if any.
    Applied(Option<R>),
    /// The machine panicked, and the group went on with the next command.
    Panicked,
    /// The machine applied the command, but the result could not be encoded, or the envelope's
    /// results exceeded 64 KiB. A query also ends so if the validators' answers to any query of
    /// its block differ.
    ResultDropped,
}

/// Proof that a group executed an envelope, with results of type `R`.
///
/// Every value of this type has been verified. Pass [`Receipt::to_bytes`] to anybody who has the
/// [`ReceiptKey`]: they need no connection to the group to [verify](Receipt::verify) it.
///
/// A query's receipt proves no action of its sender, so only [`Receipt::verify_query`] accepts one.
#[derive(Clone, Debug)]
pub struct Receipt<R> {
    bytes: Bytes,
    head: Head,
    certificate: Certificate,
    outcomes: Vec<Outcome<R>>,
    key: ReceiptKey,
    /// The envelope's body, which is encrypted while the receipt is sealed.
    body: Bytes,
    opening_key: Option<[u8; 32]>,
}

/// Why a [`Receipt`] shows no commands.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CommandsError {
    /// The envelope is sealed, and may hold commands or queries. See [`Receipt::open`].
    #[error("the envelope is sealed, and its opening key was not given")]
    Sealed,
    /// The envelope holds queries, so its sender has changed nothing.
    #[error("the receipt is for a query, not for a command")]
    Query,
    /// The envelope is malformed, or its commands are not of the expected type.
    #[error("the receipt's commands are malformed, or have another type")]
    OtherType,
}

/// Why bytes are not a valid [`Receipt`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidReceipt {
    /// The bytes are truncated, or of another format.
    #[error("malformed receipt")]
    Malformed,
    /// The receipt was changed, or is from another group.
    #[error("the receipt is not signed by this group key")]
    Forged,
    /// The receipt is genuine, but its results are not of the expected type.
    #[error("the receipt's results have another type: {0}")]
    ResultType(String),
    /// The receipt is genuine, but this is not its opening key.
    #[error("the opening key does not belong to this receipt")]
    OpeningKey,
    /// The receipt is genuine, but for a query. See [`Receipt::verify_query`].
    #[error("the receipt is for a query, not for a command")]
    Query,
    /// The receipt is genuine, but for commands or a sealed envelope. See [`Receipt::verify`].
    #[error("the receipt is for a command or a sealed envelope, not for a query")]
    NotQuery,
}

/// Encodes an envelope's outcomes. An envelope that was invalid has none.
pub(crate) fn encode_outcomes(outcomes: &[Outcome<Bytes>]) -> Bytes {
    let mut out = BytesMut::new();
    for outcome in outcomes {
        match outcome {
            Outcome::Applied(None) => out.put_u8(0),
            Outcome::Applied(Some(result)) => {
                out.put_u8(1);
                put_sized(&mut out, result);
            }
            Outcome::Panicked => out.put_u8(2),
            Outcome::ResultDropped => out.put_u8(3),
        }
    }
    out.freeze()
}

fn decode_outcomes<R: Datum>(mut fields: Fields) -> Result<Vec<Outcome<R>>, InvalidReceipt> {
    let mut outcomes = Vec::new();
    while let Some(kind) = fields.u8() {
        outcomes.push(match kind {
            0 => Outcome::Applied(None),
            1 => match R::decode(&fields.sized().ok_or(InvalidReceipt::Malformed)?) {
                Ok(result) => Outcome::Applied(Some(result)),
                Err(error) => return Err(InvalidReceipt::ResultType(error.to_string())),
            },
            2 => Outcome::Panicked,
            3 => Outcome::ResultDropped,
            _ => return Err(InvalidReceipt::Malformed),
        });
    }
    Ok(outcomes)
}

/// Returns the part of a receipt that a validator sends: everything after the envelope.
pub(crate) fn proof(
    certificate: &Certificate,
    tree: &Tree,
    index: usize,
    outcomes: &[u8],
) -> Bytes {
    let (mut out, path) = (BytesMut::new(), tree.path(index));
    certificate.write(&mut out);
    out.put_u32(index as u32);
    out.put_u8(path.len() as u8);
    path.for_each(|sibling| out.put_slice(sibling.as_bytes()));
    out.put_slice(outcomes);
    out.freeze()
}

/// Joins an envelope, without its signature, and a [`proof`].
pub(crate) fn assemble(signed: &[u8], proof: &[u8]) -> Bytes {
    let mut out = BytesMut::from([VERSION].as_slice());
    put_sized(&mut out, signed);
    out.put_slice(proof);
    out.freeze()
}

impl<R: Datum> Receipt<R> {
    /// Parses the receipt of commands, and checks that the group with this key signed it.
    ///
    /// A sealed envelope may hide a query, which only [opening](Receipt::open) its receipt can show.
    pub fn verify(bytes: &[u8], key: &ReceiptKey) -> Result<Self, InvalidReceipt> {
        Self::verify_signature(bytes, key)?.unless_query()
    }

    /// Like [`Receipt::verify`], for the receipt of a [query](crate::Client::query).
    pub fn verify_query(bytes: &[u8], key: &ReceiptKey) -> Result<Self, InvalidReceipt> {
        let receipt = Self::verify_signature(bytes, key)?;
        if receipt.is_query() == Some(true) {
            Ok(receipt)
        } else {
            Err(InvalidReceipt::NotQuery)
        }
    }

    fn verify_signature(bytes: &[u8], key: &ReceiptKey) -> Result<Self, InvalidReceipt> {
        let bytes = Bytes::copy_from_slice(bytes);
        Self::verify_with(bytes, key, |certificate| certificate.is_signed_by(key))
    }

    pub(crate) fn verify_with(
        bytes: Bytes,
        key: &ReceiptKey,
        is_signed: impl FnOnce(&Certificate) -> bool,
    ) -> Result<Self, InvalidReceipt> {
        let mut fields = Fields(bytes.clone());
        let mut parse = || {
            fields.u8().filter(|version| *version == VERSION)?;
            let signed = fields.sized()?;
            let mut body = Fields(signed.clone());
            let head = Head::decode(&mut body)?;
            let certificate = Certificate::read(&mut fields)?;
            let (index, depth) = (fields.u32()?, fields.u8()?);
            let path: Option<Vec<_>> = (0..depth).map(|_| fields.digest()).collect();
            let leaf = certificate::leaf(&Digest::hash(&signed), &fields.0);
            Some((
                (head, body.0),
                certificate,
                certificate::root_of(leaf, index, &path?)?,
            ))
        };
        let ((head, body), certificate, root) = parse().ok_or(InvalidReceipt::Malformed)?;
        if root != certificate.header.results || !is_signed(&certificate) {
            return Err(InvalidReceipt::Forged);
        }
        Ok(Self {
            outcomes: decode_outcomes(fields)?,
            bytes,
            head,
            certificate,
            key: *key,
            body,
            opening_key: None,
        })
    }
}

impl<R> Receipt<R> {
    /// Returns the receipt's bytes, which include the envelope but not its
    /// [opening key](Receipt::opening_key).
    pub fn to_bytes(&self) -> Bytes {
        self.bytes.clone()
    }

    /// Returns the key with which others can [open](Receipt::open) the receipt of a sealed
    /// envelope. Only the sender's own receipt has it, or one that was opened. It opens no other.
    pub const fn opening_key(&self) -> Option<[u8; 32]> {
        self.opening_key
    }

    /// Decrypts a sealed envelope, and checks that the group has read the same content, and that
    /// this is no query.
    pub fn open(self, opening_key: [u8; 32]) -> Result<Self, InvalidReceipt> {
        if self.opening_key == Some(opening_key) {
            return Ok(self);
        }
        let body = self.head.reopen(&self.body, &self.key, opening_key);
        self.with_body(body.ok_or(InvalidReceipt::OpeningKey)?, opening_key)
            .unless_query()
    }

    fn unless_query(self) -> Result<Self, InvalidReceipt> {
        if self.is_query() == Some(true) {
            Err(InvalidReceipt::Query)
        } else {
            Ok(self)
        }
    }

    /// Gives the receipt of a sealed envelope its plain body.
    pub(crate) fn with_body(mut self, body: Bytes, opening_key: [u8; 32]) -> Self {
        (self.body, self.opening_key) = (body, Some(opening_key));
        self
    }

    const fn is_sealed(&self) -> bool {
        !matches!(self.head.sealing, Sealing::Plain) && self.opening_key.is_none()
    }

    /// Returns whether the receipt is for a query, or `None` while its envelope is sealed.
    pub fn is_query(&self) -> Option<bool> {
        let is_query = || Body::decode(&self.body).is_some_and(|body| body.is_query);
        (!self.is_sealed()).then(is_query)
    }

    /// Returns the commands that the receipt covers, in the order of their
    /// [outcomes](Receipt::outcomes). `C` is the machine's `Command`.
    pub fn commands<C: Datum>(&self) -> Result<Vec<C>, CommandsError> {
        if self.is_query().ok_or(CommandsError::Sealed)? {
            return Err(CommandsError::Query);
        }
        let body = Body::decode(&self.body);
        let commands = body.and_then(|body| body.items.iter().map(decode_whole).collect());
        commands.ok_or(CommandsError::OtherType)
    }

    /// Returns the id of the group.
    pub const fn group(&self) -> GroupId {
        self.certificate.header.group
    }

    /// Returns the node that signed the envelope.
    pub const fn sender(&self) -> PeerId {
        self.head.sender
    }

    /// Returns the number of the block in which the envelope was executed.
    pub const fn height(&self) -> u64 {
        self.certificate.header.height
    }

    /// Returns the group's clock after that block.
    pub fn time(&self) -> SystemTime {
        system_time(self.certificate.header.time)
    }

    /// Returns the outcome of each command. The list is empty if the envelope was invalid: it did
    /// not decrypt, or a command did not decode or failed [`Machine::check`](crate::Machine::check).
    ///
    /// Until a sealed receipt is [opened](Receipt::open), these may be the outcomes of queries.
    pub fn outcomes(&self) -> &[Outcome<R>] {
        &self.outcomes
    }

    /// Returns the result of the first command, if it has one.
    pub fn result(&self) -> Option<&R> {
        match self.outcomes.first()? {
            Outcome::Applied(result) => result.as_ref(),
            Outcome::Panicked | Outcome::ResultDropped => None,
        }
    }
}
