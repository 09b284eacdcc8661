//! Translates messages for the servers and clients of 0.6.0, which decode them by position.

use {
    super::{
        Error,
        state::{Operation, Refusal, Verdict},
        wire::Request,
    },
    crate::util::inspection::report::TopicReport,
    mosaik_primitives::Digest,
    serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned},
};

pub(crate) fn outdated() -> Error {
    Error::invalid(
        "delays, headers, filters, batches, repairs, `pending` and dry runs need every server to run mosaik 0.7.0 or later",
    )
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

pub(crate) fn request(request: Request) -> Option<Request> {
    match request {
        Request::Execute(turn, new) => Some(Request::Execute(turn, operation(new)?)),
        Request::Lease(turn, claim, worker) => worker
            .filter
            .is_none()
            .then_some(Request::Claim(turn, claim)),
        Request::Select { .. }
        | Request::Pending(..)
        | Request::Repair(..)
        | Request::Preview(_) => None,
        request => Some(request),
    }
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

/// Sends an [`Error`] as a [`Refusal`], because 0.6.0 refuses a peer whose errors have further variants. Clients
/// derive those from outcomes.
pub(crate) mod error {
    use super::{Deserialize, Deserializer, Error, Refusal, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(error: &Error, to: S) -> Result<S::Ok, S::Error> {
        match error.clone() {
            Error::Unavailable(text) => Refusal::Unavailable(text),
            Error::Unknown(text) => Refusal::Unknown(text),
            Error::Closed => Refusal::Closed,
            Error::NotFound => Refusal::NotFound,
            Error::NoGroup(text) => Refusal::NoGroup(text),
            Error::NotAllowed(text) => Refusal::NotAllowed(text),
            Error::TooLarge { bytes, max } => Refusal::TooLarge { bytes, max },
            Error::Full { slowest } => Refusal::Full { slowest },
            Error::DiskFull(text) => Refusal::DiskFull(text),
            Error::Overloaded => Refusal::Overloaded,
            Error::WrongType(text) => Refusal::WrongType(text),
            Error::Unreadable { offset, reason } => Refusal::Unreadable { offset, reason },
            Error::Gap { missed, first } => Refusal::Gap { missed, first },
            Error::Ahead { next } => Refusal::Ahead { next },
            Error::Stale => Refusal::Stale,
            Error::Damaged { first, next } => Refusal::Damaged { first, next },
            other => Refusal::Invalid(other.to_string()),
        }
        .serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Error, D::Error> {
        Refusal::deserialize(from).map(Error::from)
    }
}

#[test]
fn reports_and_errors_keep_their_released_form() {
    use {
        super::wire::Fault, crate::util::inspection::report::ConsumerGroupReport,
        mosaik_primitives::shape::Shape,
    };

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
