//! [`EventLog`]: parses and replays a guest's measured boot events.

use {
    super::Measurement,
    crate::Refusal,
    ring::digest::{Context, SHA384},
    serde::{Deserialize, Serialize},
};

/// Maximum event log size in bytes. This leaves a wide margin, because the firmware
/// reserves only 64 KiB for the log.
pub const MAX_EVENT_LOG: usize = 1 << 20;

/// The event type of informational events, which do not extend any measurement register.
const NO_ACTION: u32 = 3;
/// The Trusted Computing Group's algorithm id for SHA-384.
const SHA_384: u16 = 0x0c;
/// Filler that marks the unused space after the last event.
const UNUSED: u32 = u32::MAX;

/// One measured boot event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The index of the extended register, RTMR0 to RTMR3.
    #[serde(rename = "imr")]
    pub register: u8,
    /// The event type, as defined by the Trusted Computing Group.
    #[serde(rename = "type")]
    pub kind: u32,
    /// The digest with which the register was extended.
    pub digest: Measurement,
    /// The firmware's description of the event. It is unverified, and the digest covers it only for
    /// some event types.
    #[serde(skip)]
    pub data: Vec<u8>,
}

/// The events that a guest measured during boot.
///
/// The log is not signed. If its [replay](EventLog::replay) matches the registers of a verified
/// quote, its digests are authentic and can be checked individually.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventLog {
    events: Vec<Event>,
}

/// Reads little-endian integers and byte strings from the front of a slice.
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], Refusal> {
        let (piece, rest) = self.0.split_at_checked(length).ok_or_else(too_short)?;
        self.0 = rest;
        Ok(piece)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Refusal> {
        let (piece, rest) = self.0.split_first_chunk().ok_or_else(too_short)?;
        self.0 = rest;
        Ok(*piece)
    }

    fn u16(&mut self) -> Result<u16, Refusal> {
        self.array().map(u16::from_le_bytes)
    }

    fn u32(&mut self) -> Result<u32, Refusal> {
        self.array().map(u32::from_le_bytes)
    }

    fn piece(&mut self) -> Result<&'a [u8], Refusal> {
        let length = self.u32()?;
        self.take(length as usize)
    }
}

fn malformed(what: &str) -> Refusal {
    Refusal::Malformed(format!("event log: {what}"))
}

fn too_short() -> Refusal {
    malformed("truncated event")
}

impl EventLog {
    /// Parses the firmware's binary event log, found at `/sys/firmware/acpi/tables/data/CCEL`.
    pub fn from_ccel(table: &[u8]) -> Result<Self, Refusal> {
        if table.len() > MAX_EVENT_LOG {
            return Err(malformed("too long"));
        }
        let mut cursor = Cursor(table);
        let sizes = read_header(&mut cursor)?;
        let mut events = Vec::new();
        while !cursor.0.is_empty() {
            let register = cursor.u32()?;
            if register == UNUSED {
                break;
            }
            let kind = cursor.u32()?;
            let mut digest = None;
            for _ in 0..cursor.u32()? {
                let algorithm = cursor.u16()?;
                let known = sizes.iter().find(|(known, _)| *known == algorithm);
                let (_, size) = known.ok_or_else(|| malformed("a digest is of an unknown kind"))?;
                let value = cursor.take(usize::from(*size))?;
                if algorithm == SHA_384 {
                    digest = value.try_into().ok().map(Measurement::new);
                }
            }
            let data = cursor.piece()?.to_vec();
            if kind == NO_ACTION {
                continue;
            }
            // In the log, indices 1 to 4 mean RTMR0 to RTMR3. Index 0 means MRTD, which events
            // cannot extend.
            let register = register.checked_sub(1).filter(|register| *register < 4);
            let register =
                register.ok_or_else(|| malformed("an event has an invalid register index"))?;
            events.push(Event {
                register: register as u8,
                kind,
                digest: digest.ok_or_else(|| malformed("an event has no SHA-384 digest"))?,
                data,
            });
        }
        Ok(Self { events })
    }

    /// Parses a JSON array of events with the fields `imr` (0 to 3), `type` and `digest`. Other
    /// fields are ignored.
    pub fn from_json(json: &[u8]) -> Result<Self, Refusal> {
        if json.len() > MAX_EVENT_LOG {
            return Err(malformed("too long"));
        }
        let events: Vec<Event> =
            serde_json::from_slice(json).map_err(|why| malformed(&why.to_string()))?;
        if events.iter().any(|event| event.register >= 4) {
            return Err(malformed("an event has an invalid register index"));
        }
        Ok(Self { events })
    }

    /// The events, oldest first.
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Computes the values of RTMR0 to RTMR3 that result from these events.
    pub fn replay(&self) -> [Measurement; 4] {
        let mut registers = [Measurement::new([0; 48]); 4];
        for event in &self.events {
            let register = &mut registers[usize::from(event.register)];
            *register = register.extended(event.digest);
        }
        registers
    }
}

impl Measurement {
    /// Returns the value of this register after extending it with `digest`.
    #[must_use]
    pub fn extended(&self, digest: Self) -> Self {
        let mut context = Context::new(&SHA384);
        context.update(self.as_bytes());
        context.update(digest.as_bytes());
        Self::new(
            context
                .finish()
                .as_ref()
                .try_into()
                .expect("SHA-384 has 48 bytes"),
        )
    }

    /// Returns the SHA-384 digest of `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        let digest = ring::digest::digest(&SHA384, bytes);
        Self::new(digest.as_ref().try_into().expect("SHA-384 has 48 bytes"))
    }
}

/// Reads the first event, which uses the legacy format. Returns the pairs of algorithm id and
/// digest size that it declares.
fn read_header(cursor: &mut Cursor<'_>) -> Result<Vec<(u16, u16)>, Refusal> {
    let _register = cursor.u32()?;
    let kind = cursor.u32()?;
    let _sha1 = cursor.take(20)?;
    let mut header = Cursor(cursor.piece()?);
    if kind != NO_ACTION || header.take(16)? != b"Spec ID Event03\0" {
        return Err(malformed("missing Spec ID header"));
    }
    // Skip the platform class, the version and the word size.
    let _ = header.take(8)?;
    let count = header.u32()?;
    let mut sizes = Vec::new();
    for _ in 0..count {
        sizes.push((header.u16()?, header.u16()?));
    }
    Ok(sizes)
}
