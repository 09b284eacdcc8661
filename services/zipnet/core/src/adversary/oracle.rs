//! Counts the clients that could have sent a message.
//!
//! A client counts only if the oracle finds another run in which it sent the message, and in which
//! every sum that the adversary opened has the same bytes. Such a run gives each client the inputs
//! that it really got, but two clients exchange their messages and random reservations for a while.
//! The oracle knows none of the guards, and resends and silences must match like everything else.
//!
//! It assumes that pads hide what they cover, and that the adversary learns nothing from a
//! message's content, nor when it was queued.

use {
    crate::{Hash, Header, Params, Record, Reservation, speaker::Speaker, vector},
    bytes::Bytes,
    core::ops::RangeInclusive,
    std::{collections::BTreeMap, sync::Arc},
};

/// A client's input.
pub(super) enum Input {
    Queued(Bytes),
    Registered,
    Sealed(Arc<Header>, Hash),
    StayedClosed(u64),
    Record(Arc<Record>, Option<RangeInclusive<u64>>),
}

/// Envelopes from which the adversary removed its own pads and the honest server's partial.
pub(super) struct Sum {
    pub(super) round: u64,
    pub(super) header: Hash,
    pub(super) clients: Vec<usize>,
    pub(super) vector: Vec<u8>,
}

/// Values by client and hash of the header.
type ByEnvelope<T> = BTreeMap<(usize, Hash), T>;

/// What happened in a run. A client that restarts has a new number.
pub(super) struct Transcript {
    pub(super) params: Arc<Params>,
    pub(super) max_attempts: u32,
    pub(super) has_safe_resends: bool,
    pub(super) inputs: Vec<Vec<Input>>,
    pub(super) reservations: ByEnvelope<Reservation>,
    pub(super) senders: BTreeMap<Bytes, usize>,
    pub(super) sums: Vec<Sum>,
}

struct Oracle<'a> {
    run: &'a Transcript,
    /// For each sum, the number of leading bytes that no pad covers.
    readable: Vec<usize>,
    /// The first sum that shows each message.
    seen: BTreeMap<Bytes, usize>,
}

/// Returns the number of messages seen, or describes one with too few possible senders.
pub(super) fn check(run: &Transcript) -> Result<usize, String> {
    let oracle = Oracle::new(run);
    let minimum = run.params.min_participants as usize;
    for (message, &at) in &oracle.seen {
        let (sender, sum) = (run.senders[message], &run.sums[at]);
        let shortest = at.saturating_sub(1)..=at;
        let is_possible = |other: &&usize| oracle.is_possible([sender, **other], &shortest);
        if sum
            .clients
            .iter()
            .filter(is_possible)
            .nth(minimum - 1)
            .is_some()
        {
            continue;
        }
        let spans = || (0..at).flat_map(|from| (at..run.sums.len()).map(move |to| from..=to));
        let mut possible = sum.clients.clone();
        possible.retain(|other| spans().any(|span| oracle.is_possible([sender, *other], &span)));
        if possible.len() < minimum {
            let Sum { round, clients, .. } = sum;
            return Err(format!(
                "in round {round} of {clients:?}, only {possible:?} can have sent the message of \
                 client {sender}; the minimum is {minimum}"
            ));
        }
    }
    Ok(oracle.seen.len())
}

impl<'a> Oracle<'a> {
    fn new(run: &'a Transcript) -> Self {
        let (mut readable, mut seen) = (Vec::new(), BTreeMap::new());
        let plain = run.replay(&run.reservations, None);
        for (at, (sum, plain)) in run.sums.iter().zip(plain).enumerate() {
            let (messages, _) = vector::read_messages(&run.params, sum.round, &sum.vector);
            let bytes = if sum.vector == plain || !messages.is_empty() {
                plain.len()
            } else {
                run.params.schedule_bytes()
            };
            assert_eq!(
                sum.vector[..bytes],
                plain[..bytes],
                "the replay is faithful"
            );
            readable.push(bytes);
            for (_, message) in messages {
                seen.entry(message).or_insert(at);
            }
        }
        Self {
            run,
            readable,
            seen,
        }
    }

    /// Returns whether the adversary sees the same if two clients change places in these sums.
    fn is_possible(&self, pair: [usize; 2], span: &RangeInclusive<usize>) -> bool {
        let run = self.run;
        let mut reservations = run.reservations.clone();
        for sum in &run.sums[*span.start()..*span.end()] {
            if pair.iter().all(|client| sum.clients.contains(client)) {
                let [one, other] = pair.map(|client| (client, sum.header));
                reservations.insert(one, run.reservations[&other]);
                reservations.insert(other, run.reservations[&one]);
            }
        }
        let mut arrivals = ByEnvelope::new();
        for (message, at) in &self.seen {
            let mut sender = run.senders[message];
            if pair.contains(&sender) && span.contains(at) && at != span.start() {
                sender = pair[usize::from(sender == pair[0])];
            }
            arrivals.insert((sender, run.sums[*at].header), message.clone());
        }
        let plain = run.replay(&reservations, Some(&arrivals));
        let mut sums = run.sums.iter().zip(plain).zip(&self.readable);
        sums.all(|((sum, plain), &bytes)| sum.vector[..bytes] == plain[..bytes])
    }
}

impl Transcript {
    /// Runs the clients without pads, and returns the sums. `arrivals` replaces the real messages
    /// with others, each queued just before an envelope is sealed.
    fn replay(
        &self,
        reservations: &ByEnvelope<Reservation>,
        arrivals: Option<&ByEnvelope<Bytes>>,
    ) -> Vec<Vec<u8>> {
        let params = &self.params;
        let mut sums = vec![vec![0; params.vector_bytes()]; self.sums.len()];
        for (client, inputs) in self.inputs.iter().enumerate() {
            let mut speaker = Speaker::new(self.max_attempts);
            speaker.has_safe_resends = self.has_safe_resends;
            for input in inputs {
                match input {
                    Input::Queued(_) if arrivals.is_some() => {}
                    Input::Queued(message) => speaker.queue.push_back((0, message.clone())),
                    Input::StayedClosed(round) => speaker.stayed_closed(*round),
                    Input::Registered => speaker.registered(),
                    Input::Record(record, gap) => {
                        speaker.record(params, &record.body, gap.as_ref());
                    }
                    Input::Sealed(header, hash) => {
                        let envelope = (client, *hash);
                        let arrival = arrivals.and_then(|all| all.get(&envelope));
                        speaker.queue.extend(arrival.map(|it| (0, it.clone())));
                        let plain = speaker.write(params, (header, *hash), reservations[&envelope]);
                        for (total, sum) in sums.iter_mut().zip(&self.sums) {
                            if sum.header == *hash && sum.clients.contains(&client) {
                                vector::xor(total, &plain);
                            }
                        }
                    }
                }
            }
        }
        sums
    }
}
