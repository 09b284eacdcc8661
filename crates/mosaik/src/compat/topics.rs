//! The released forms of topics' messages. Servers and clients of 0.6.0 decode them by position.

use {
    super::{released_text, texts::denial},
    crate::util::inspection::report::TopicReport,
    bytes::Bytes,
    mosaik_primitives::Digest,
    mosaik_state::{
        request::{Kind, Refusal},
        topics::{Operation, Refusal as ReleasedError, Verdict},
    },
    serde::{Deserialize, Serialize, de::DeserializeOwned},
};

/// A handshake has no field for the kind of its handle, so a worker's states another version of the types.
/// No topic reaches either version, and servers of 0.7.0 treat them alike.
pub(crate) const fn handshake_types(is_worker: bool) -> u64 {
    u64::MAX - is_worker as u64
}

pub(crate) const fn is_workers_handshake(types: u64) -> bool {
    types == handshake_types(true)
}

/// Encodes where a topic ended before a publish, which tells new items from repeats. 0.7.0 neither sends nor reads it.
pub(crate) fn encode_end(end: Option<u64>) -> Bytes {
    end.map_or_else(Bytes::new, |end| Bytes::copy_from_slice(&end.to_le_bytes()))
}

pub(crate) fn decode_end(bytes: &[u8]) -> Option<u64> {
    bytes.first_chunk().copied().map(u64::from_le_bytes)
}

pub(crate) fn outdated() -> ReleasedError {
    ReleasedError::Invalid("delays, headers, filters, batches, repairs, `pending` and dry runs need every server to run mosaik 0.7.0 or later".to_owned())
}

/// Returns the nearest operation that 0.6.0 knows. Only an error's text may be left out.
pub(crate) fn operation(mut operation: Operation) -> Option<Operation> {
    if let Operation::Settle(_, settlements) = &mut operation {
        for settlement in settlements {
            if let Verdict::Fail { delay_ms, .. } = settlement.verdict {
                settlement.verdict = Verdict::Retry { delay_ms };
            }
        }
    }
    operation.is_released().then_some(operation)
}

/// The fields that a [`TopicReport`] has in 0.6.0.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Report {
    name: String,
    exists: bool,
    item_type: String,
    first: u64,
    next: u64,
    bytes: u64,
    max_bytes: u64,
    max_age_ms: Option<u64>,
    drops_oldest: bool,
    requires_tickets: bool,
    blocked_by: Option<String>,
    groups: Vec<GroupReport>,
    incomplete: Vec<Digest>,
}

#[derive(Clone, Serialize, Deserialize)]
struct GroupReport {
    name: String,
    offset: u64,
    lag: u64,
    leased: u64,
    dead_letters: u64,
    missed: u64,
    stalled_ms: u64,
}

fn by_name<T: DeserializeOwned>(reports: &impl Serialize) -> T {
    serde_json::to_value(reports)
        .and_then(serde_json::from_value)
        .expect("a report has every field of a released one, and defaults for the others")
}

pub(crate) fn from_reports(reports: &[TopicReport]) -> Vec<Report> {
    by_name(&reports)
}

pub(crate) fn to_reports(reports: &[Report]) -> Vec<TopicReport> {
    by_name(&reports)
}

/// A [`Refusal`] on the wire.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Fault {
    /// 0.6.0 refuses a peer whose errors have further variants, so clients derive the later errors from outcomes.
    Refused(ReleasedError),
    Offline(String),
    Unknown(String),
}

impl Fault {
    pub(crate) fn encode<E: Into<ReleasedError>>(refusal: Refusal<E>) -> Self {
        let text = released_text(&refusal, refusal.to_string());
        match refusal.kind {
            _ if refusal.may_have_run => Self::Unknown(text),
            Kind::Unreachable | Kind::Unavailable => Self::Offline(text),
            Kind::Rejected | Kind::Excluded => Self::Refused(ReleasedError::Invalid(text)),
            Kind::Denied | Kind::Untrusted => Self::Refused(ReleasedError::NotAllowed(text)),
            Kind::Object(error) => Self::Refused(error.into()),
        }
    }

    pub(crate) fn decode<E: From<ReleasedError>>(self) -> Refusal<E> {
        match self {
            Self::Refused(ReleasedError::NotAllowed(why)) if denial(&why).is_some() => {
                Refusal::new(Kind::Denied, why, "")
            }
            Self::Refused(error) => error.into(),
            Self::Offline(why) => Refusal::offline(why),
            Self::Unknown(why) => Refusal::unconfirmed(why),
        }
    }
}

#[test]
fn reports_and_errors_keep_their_released_form() {
    use {crate::util::inspection::report::ConsumerGroupReport, mosaik_primitives::shape::Shape};

    let report = TopicReport {
        groups: vec![ConsumerGroupReport::default()],
        incomplete: vec![Digest::zero()],
        next: u64::MAX,
        ..TopicReport::default()
    };
    assert_eq!(
        to_reports(&from_reports(core::slice::from_ref(&report))),
        [report]
    );
    let shapes = [Shape::of::<Fault>(), Shape::of::<Report>()];
    let shapes = shapes.map(|it| it.expect("a shape").to_wire());
    crate::util::pinned::bytes("topics' errors and reports in 0.6.0", shapes);
}
