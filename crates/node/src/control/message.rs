//! The control socket protocol: one request, any number of heartbeats, then one response.
//!
//! The command-line tool and the node may run different versions. Each value is therefore sent with
//! its type's shape (schema) and decoded by field name. New fields have defaults.

use {
    mosaik_peers::{
        primitives::{Datum, Digest},
        util::GroupId,
    },
    mosaik_primitives::shape::{Reading, Shape},
    serde::{Deserialize, Serialize},
    std::{io, sync::Arc},
    tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
};

pub(super) const REQUEST_BYTES: u32 = 64 << 10;
/// Maximum response size, enough for thousands of large groups.
pub(super) const ANSWER_BYTES: u32 = 64 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Request {
    /// The operation: one of the constants below. Unknown names are refused.
    pub(super) ask: String,
    pub(super) group: Option<GroupId>,
    /// An absolute path, in the operating system's native encoding.
    pub(super) path: Vec<u8>,
    /// The node to remove from the group.
    #[serde(default)]
    pub(super) member: Option<Digest>,
    /// The node to add to the keepers. `member` is then the keeper to retire.
    #[serde(default)]
    pub(super) added: Option<Digest>,
    /// The length of a pause.
    #[serde(default)]
    pub(super) duration_ms: u64,
}

pub(super) const STATUS: &str = "status";
pub(super) const INSPECT: &str = "inspect";
pub(super) const WIRE_VERSION: &str = "wire-version";
pub(super) const BACK_UP: &str = "backup";
pub(super) const RECOVER: &str = "recover";
pub(super) const KEEPERS: &str = "keepers";
pub(super) const PAUSE: &str = "pause";
pub(super) const RESUME: &str = "resume";
pub(super) const REMOVE_MEMBER: &str = "remove-member";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A heartbeat: the request is still running.
    Working,
    /// The payload is the result.
    Done,
    /// The payload is an error message.
    Refused,
}

/// Writes a value together with its type's schema, so that other versions can decode it.
pub(super) async fn write<D: Datum>(
    to: &mut (impl AsyncWrite + Unpin),
    kind: Kind,
    value: &D,
) -> io::Result<()> {
    let shape = Shape::of::<D>().map(|shape| shape.to_exact_wire());
    let (shape, value) = (
        shape.unwrap_or_default(),
        value.encode().map_err(io::Error::other)?,
    );
    let mut frame = vec![kind as u8];
    for part in [&shape, &value] {
        let len = u32::try_from(part.len()).map_err(io::Error::other)?;
        frame.extend_from_slice(&len.to_le_bytes());
    }
    frame.extend_from_slice(&shape);
    frame.extend_from_slice(&value);
    to.write_all(&frame).await?;
    to.flush().await
}

/// A received message, not yet decoded.
pub(super) struct Arrived {
    pub(super) kind: Kind,
    shape: Vec<u8>,
    value: Vec<u8>,
}

impl Arrived {
    pub(super) async fn read(from: &mut (impl AsyncRead + Unpin), max: u32) -> io::Result<Self> {
        let kind = match from.read_u8().await? {
            0 => Kind::Working,
            1 => Kind::Done,
            2 => Kind::Refused,
            _ => return Err(io::ErrorKind::InvalidData.into()),
        };
        let lens = [from.read_u32_le().await?, from.read_u32_le().await?];
        if lens.iter().any(|len| *len > max) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        // Allocate as data arrives instead of trusting the declared lengths.
        let mut parts = lens.map(|_| Vec::new());
        for (part, len) in parts.iter_mut().zip(lens) {
            let read = from.take(len.into()).read_to_end(part).await?;
            if read < len as usize {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let [shape, value] = parts;
        Ok(Self { kind, shape, value })
    }

    pub(super) fn value<D: Datum>(&self) -> io::Result<D> {
        let writer = Shape::from_wire(&self.shape).ok().map(Arc::new);
        let reading = match (Shape::of::<D>(), writer) {
            (Some(reader), Some(writer)) => reader.reads(&writer).map_err(io::Error::other)?,
            _ => Reading::default(),
        };
        reading.decode(&self.value).map_err(io::Error::other)
    }
}

mosaik_peers::util::pinned::shapes!("control requests": Request);

#[cfg(test)]
mod tests {
    use super::*;

    /// A hypothetical future version of [`Request`].
    #[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    struct Later {
        #[serde(default)]
        level: Option<u8>,
        path: Vec<u8>,
        ask: String,
        #[serde(default)]
        quickly: bool,
    }

    #[tokio::test]
    async fn control_messages_are_compatible_across_versions() {
        let mut wire = Vec::new();
        let request = Request {
            ask: BACK_UP.to_owned(),
            group: Some(GroupId::hash(b"group")),
            path: b"/a path".to_vec(),
            member: None,
            added: None,
            duration_ms: 0,
        };
        write(&mut wire, Kind::Done, &request)
            .await
            .expect("written");
        let arrived = Arrived::read(&mut &wire[..], REQUEST_BYTES).await;
        let later: Later = arrived.expect("read").value().expect("understood");
        assert_eq!((later.ask, later.path), (request.ask, request.path));
        for cut in 0..wire.len() {
            let cut = Arrived::read(&mut &wire[..cut], REQUEST_BYTES).await;
            assert!(cut.is_err(), "a truncated request is rejected");
        }
        let large = Arrived::read(&mut &wire[..], 16).await;
        assert!(large.is_err(), "an oversized request is rejected");
    }
}
