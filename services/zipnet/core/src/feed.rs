//! [`Feed`]: what a server tells one reader, client or aggregator.

use {
    crate::{
        ClientId, Committee, Entropy, Head, Header, Peer, Record, ServerId, receipt::SealedReceipt,
    },
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

/// Who follows a feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Gets records.
    Reader,
    /// Gets records, headers and its own receipts.
    Client(Peer),
    /// Gets headers.
    Aggregator,
}

/// An item of a feed. A round's receipt precedes its record, which precedes the next header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The feed starts with this round. Sent first if the follower named none.
    Start(u64),
    /// A round has ended. With safe resends, this also carries the servers' statements that slots
    /// stayed closed.
    Receipt(SealedReceipt),
    /// A round was published.
    Record(Arc<Record>),
    /// A round accepts envelopes.
    Open(Arc<Header>),
    /// The follower has all earlier events. Sent when the status changes, and as a heartbeat.
    Status(Status),
}

/// The conditions on which the next round depends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The latest record.
    pub head: Head,
    /// The running servers.
    pub roster: Vec<ServerId>,
    /// The number of clients that are registered with all of them.
    pub clients: u32,
    /// The follower's registration, if it is one of those.
    pub registered: Option<ClientId>,
    /// Whether the history has ended.
    pub is_frozen: bool,
}

/// One follower's position in the committee's state. It buffers nothing, so a slow follower costs
/// no memory.
#[derive(Debug)]
pub struct Feed {
    audience: Audience,
    next_record: Option<u64>,
    next_receipt: u64,
    next_statement: u64,
    next_header: u64,
    status: Option<Status>,
}

impl Feed {
    /// Starts with the records from round `from` on, or with the next record.
    pub fn new(audience: Audience, from: Option<u64>) -> Self {
        Self {
            audience,
            next_record: from,
            next_receipt: from.unwrap_or_default(),
            next_statement: 0,
            next_header: 0,
            status: None,
        }
    }

    /// Makes the feed send its status again.
    pub fn heartbeat(&mut self) {
        self.status = None;
    }

    /// Returns the next event, or `None` if the follower is up to date.
    pub fn next(&mut self, committee: &Committee, entropy: &mut Entropy) -> Option<Event> {
        let Some(from) = self.next_record else {
            let round = committee.head().round + 1;
            (self.next_record, self.next_receipt) = (Some(round), round);
            return Some(Event::Start(round));
        };
        let records = committee.records();
        let record = records.get(records.partition_point(|record| record.body.round < from));
        let record = record.filter(|_| self.audience != Audience::Aggregator);
        let until = record.map_or(u64::MAX, |record| record.body.round);
        let statement = self.statement(committee, from, until);
        if let Some(receipt) = statement.or_else(|| self.receipt(committee, until, entropy)) {
            return Some(Event::Receipt(receipt));
        }
        if let Some(record) = record {
            self.next_record = Some(until + 1);
            return Some(Event::Record(Arc::clone(record)));
        }
        if let Some(live) = &committee.state.live
            && self.audience != Audience::Reader
            && live.header.round >= self.next_header
            && !live.is_closed()
        {
            self.next_header = live.header.round + 1;
            return Some(Event::Open(Arc::clone(&live.header)));
        }
        let status = self.status(committee);
        let earlier = self.status.replace(status.clone());
        (earlier != self.status).then_some(Event::Status(status))
    }

    /// A client decides about its message when it reads the next record, so statements come first.
    fn statement(&mut self, of: &Committee, from: u64, until: u64) -> Option<SealedReceipt> {
        let Audience::Client(_) = self.audience else {
            return None;
        };
        let mut unsent = of.state.statements.since(self.next_statement);
        let (number, statement) = unsent.find(|(_, it)| (from..=until).contains(&it.round))?;
        self.next_statement = number + 1;
        Some(statement.to_receipt())
    }

    fn receipt(&mut self, of: &Committee, until: u64, rng: &mut Entropy) -> Option<SealedReceipt> {
        let Audience::Client(peer) = self.audience else {
            return None;
        };
        let rounds = self.next_receipt..=until;
        let ended = of.state.ended.iter();
        ended
            .filter(|ended| rounds.contains(&ended.round))
            .find_map(|ended| {
                self.next_receipt = ended.round + 1;
                let to = ended.recipients.iter().find(|one| one.peer == peer)?;
                SealedReceipt::seal(of.params(), ended.round, to.envelope, &to.key, rng)
            })
    }

    fn status(&self, committee: &Committee) -> Status {
        let members = committee.state.registry.members();
        let registered = match self.audience {
            Audience::Client(peer) => members.get(&peer).copied(),
            Audience::Reader | Audience::Aggregator => None,
        };
        Status {
            head: committee.head(),
            roster: committee.roster(),
            clients: members.len() as u32,
            registered,
            is_frozen: committee.is_frozen(),
        }
    }
}
