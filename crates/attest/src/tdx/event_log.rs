//! [`EventLog`]: parses and replays a guest's measured boot events.

use {
    super::Measurement,
    crate::Refusal,
    mosaik_primitives::text,
    ring::digest::{Context, Digest, SHA384},
    serde::{Deserialize, Serialize},
    serde_json::Value,
};

/// Maximum event log size in bytes. This leaves a wide margin, because the firmware
/// reserves only 64 KiB for the log.
pub const MAX_EVENT_LOG: usize = 1 << 20;

/// The event type of informational events, which do not extend any measurement register.
const NO_ACTION: u32 = 3;
/// The Trusted Computing Group's algorithm id for SHA-384.
const SHA_384: u16 = 0x0c;
/// Filler that marks the unused space after the last event. Some firmware leaves zeros instead.
const UNUSED: u32 = u32::MAX;
/// The type of the events that dstack adds to RTMR3 at run time.
const DSTACK_EVENT: u32 = 0x0800_0001;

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

/// An event in a JSON log, under our field names or dstack's.
#[derive(Deserialize)]
struct JsonEvent {
    imr: u8,
    #[serde(rename = "type", alias = "event_type")]
    kind: u32,
    digest: Option<String>,
    // Any value is accepted here, because these two matter only if the digest is missing.
    #[serde(default)]
    event: Value,
    #[serde(default, alias = "event_payload")]
    payload: Value,
}

impl JsonEvent {
    fn digest(&self) -> Result<Measurement, &'static str> {
        if let Some(digest) = self.digest.as_deref().filter(|digest| !digest.is_empty()) {
            return digest
                .parse()
                .map_err(|_| "a digest that is not 96 hex digits");
        }
        let (3, DSTACK_EVENT, Some(name), Some(payload)) = (
            self.imr,
            self.kind,
            self.event.as_str(),
            self.payload.as_str(),
        ) else {
            return Err("no digest, and is not a dstack run-time event with a name and a payload");
        };
        let payload = hex::decode(payload).map_err(|_| "a payload that is not hexadecimal")?;
        let parts = [&self.kind.to_le_bytes(), name.as_bytes(), &payload];
        Ok(Measurement::of(&parts.join(&b':')))
    }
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
        self.0.split_off(..length).ok_or_else(too_short)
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
    /// Parses a log in either format: [JSON](Self::from_json) or [binary](Self::from_ccel).
    pub fn parse(log: &[u8]) -> Result<Self, Refusal> {
        let start = text::strip_bom_bytes(log).trim_ascii_start();
        match start {
            // The last two are the byte order marks of UTF-16.
            [b'[' | b'{' | b'/' | b'#' | b'`', ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
                Self::from_json(log)
            }
            _ => Self::from_ccel(log),
        }
    }

    /// Parses the firmware's binary event log, found at `/sys/firmware/acpi/tables/data/CCEL`.
    pub fn from_ccel(table: &[u8]) -> Result<Self, Refusal> {
        if table.len() > MAX_EVENT_LOG {
            return Err(malformed("too long"));
        }
        let mut cursor = Cursor(table);
        let sizes = read_header(&mut cursor)?;
        let mut events = Vec::new();
        // An event can end in zeros, so padding is recognized only where the next one would start.
        let is_padding = |rest: &[u8]| {
            [0, 0xff]
                .iter()
                .any(|filler| rest.iter().all(|byte| byte == filler))
        };
        while !is_padding(cursor.0) {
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
    ///
    /// dstack's logs are accepted too. They write `event_type` for `type`, and may omit the digests
    /// of run-time events, which are then computed from `event` and `event_payload`.
    pub fn from_json(json: &[u8]) -> Result<Self, Refusal> {
        if json.len() > MAX_EVENT_LOG {
            return Err(malformed("too long"));
        }
        let json = text::decode(json).map_err(|why| malformed(&why.to_string()))?;
        let listed: Vec<JsonEvent> =
            serde_json::from_str(&json).map_err(|why| malformed(&text::json_error(&json, why)))?;
        let events = listed.iter().zip(1..).map(|(event, number): (_, usize)| {
            let invalid = |what| malformed(&format!("event {number} has {what}"));
            if event.imr >= 4 {
                return Err(invalid("an invalid register index"));
            }
            Ok(Event {
                register: event.imr,
                kind: event.kind,
                digest: event.digest().map_err(invalid)?,
                data: Vec::new(),
            })
        });
        Ok(Self {
            events: events.collect::<Result<_, _>>()?,
        })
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
        Self::from_hash(context.finish())
    }

    /// Returns the SHA-384 digest of `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        Self::from_hash(ring::digest::digest(&SHA384, bytes))
    }

    pub(super) fn from_hash(digest: Digest) -> Self {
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
