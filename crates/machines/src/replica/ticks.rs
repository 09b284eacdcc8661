//! Runs the timers that are due (ADR 80).
//!
//! Each voter proposes a *tick* with its clock's time once the earliest timer is due by that clock.
//! A timer runs when most voters have said so, and the log's own time has reached it. A minority of
//! wrong clocks can therefore not run a timer early. A voter whose clock is not there yet answers
//! another's tick with its own, which shows a leader that its clock is wrong.

use {
    super::{
        Place, Replica, View,
        command::{Interruption, Source, Witness},
    },
    crate::{Entry, Stopped, planted},
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

// These limits decide what is applied, so they are part of the stored format.
/// A tick ends after this many timers, or this many bytes of their commands.
const BATCH_TIMERS: usize = 2_048;
const BATCH_BYTES: usize = 1 << 20;
/// For how long a reading counts, so that clocks which were wrong at different times do not add up.
const READING_MS: u64 = 10_000;
/// A clock is wrong if most others differ from it by more than this.
const TOLERANCE_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Reading {
    clock_ms: u64,
    /// The index and the time of the tick's entry.
    index: u64,
    time_ms: u64,
}

/// The voters' clocks, since timers last ran.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Clocks {
    readings: BTreeMap<Digest, Reading>,
    voters: usize,
    /// The index of the latest tick.
    pub(super) latest: u64,
}

impl Clocks {
    /// Returns the latest time that most voters' clocks have reached.
    fn agreed_ms(&self) -> u64 {
        let readings = self.readings.values();
        let mut times: Vec<_> = readings.map(|reading| reading.clock_ms).collect();
        times.sort_unstable_by(|one, other| other.cmp(one));
        let dissenting = self.voters / 2 * usize::from(!planted("trusts-one-clock"));
        times.get(dissenting).copied().unwrap_or(0)
    }

    /// Returns the index of the latest tick whose clock had reached `due_ms`.
    fn latest_claim(&self, due_ms: u64) -> Option<u64> {
        let readings = self.readings.values();
        let claims = readings.filter(|reading| reading.clock_ms >= due_ms);
        claims.map(|reading| reading.index).max()
    }

    /// Returns by how much a member's clock is at least ahead of most others, if that is too much.
    /// Only the order of the ticks is used, so that a slow tick does not look like a wrong clock.
    pub(super) fn offset_ms(&self, member: &Digest, due_ms: u64) -> Option<i64> {
        self.latest_claim(due_ms)?;
        let own = self.readings.get(member)?;
        [true, false].into_iter().find_map(|is_ahead| {
            let gaps = self.readings.values().filter_map(|other| {
                let (first, second) = if is_ahead { (own, other) } else { (other, own) };
                let gap = first.clock_ms.checked_sub(second.clock_ms)?;
                (first.index < second.index && gap > TOLERANCE_MS).then_some(gap)
            });
            let is_majority = 2 * gaps.clone().count() > self.voters;
            let gap = i64::try_from(gaps.min().filter(|_| is_majority)?).ok()?;
            Some(if is_ahead { gap } else { -gap })
        })
    }
}

impl Replica {
    /// Returns when the earliest timer is due, unless timers are waiting for room.
    pub(super) fn next_timer_ms(&self) -> Option<u64> {
        let (due_ms, _) = self.ledger.schedule.next()?;
        (!self.ledger.is_full() || planted("ticks-when-full")).then_some(due_ms)
    }

    /// Returns this member's tick, if the others need one.
    pub(super) fn own_tick(&self, view: &View) -> Option<Entry> {
        let (clocks, member) = (&self.ledger.clocks, self.own.member);
        let due_ms = self.next_timer_ms()?;
        let is_due = view.time_ms >= due_ms;
        let is_needed = match clocks.readings.get(&member) {
            // One tick was not enough for all timers, the log's time was behind, or a voter whose
            // tick is missing has left.
            Some(own) if own.clock_ms >= due_ms => {
                let has_other_voters = clocks.voters != view.voters.len();
                is_due && view.leads.is_some() && (clocks.agreed_ms() >= due_ms || has_other_voters)
            }
            own => is_due || clocks.latest_claim(due_ms) > own.map(|own| own.index),
        };
        (is_needed && view.voters.contains(&member)).then(|| Entry::Tick {
            era: self.ledger.era,
            member,
            clock_ms: view.time_ms,
            voters: view.voters.clone(),
        })
    }

    pub(super) fn tick(
        &mut self,
        member: Digest,
        clock_ms: u64,
        voters: &[Digest],
        place: Place,
        witness: Witness<'_>,
    ) -> Result<(), Interruption> {
        let (index, time_ms) = (self.ledger.index, place.time_ms);
        let clocks = &mut self.ledger.clocks;
        let reading = Reading {
            clock_ms,
            index,
            time_ms,
        };
        clocks.readings.insert(member, reading);
        clocks.readings.retain(|member, reading| {
            voters.contains(member) && time_ms.saturating_sub(reading.time_ms) <= READING_MS
        });
        (clocks.voters, clocks.latest) = (voters.len(), index);
        let agreed_ms = clocks.agreed_ms();
        let until_ms = if planted("ignores-log-time") {
            agreed_ms
        } else {
            agreed_ms.min(time_ms)
        };
        let (mut count, mut bytes) = (0, 0);
        while count < BATCH_TIMERS
            && bytes < BATCH_BYTES
            && !self.has_just_skipped()
            && self
                .next_timer_ms()
                .is_some_and(|due_ms| due_ms <= until_ms)
        {
            bytes += self.run_timer(place, witness)?;
            count += 1;
        }
        let next = self.ledger.schedule.next();
        if count > 0 && next.is_none_or(|(due_ms, _)| due_ms > agreed_ms) {
            self.ledger.clocks.readings.clear();
        }
        Ok(())
    }

    /// Runs the earliest timer, and returns the size of its command.
    fn run_timer(&mut self, place: Place, witness: Witness<'_>) -> Result<usize, Interruption> {
        let ledger = &mut self.ledger;
        let (_, timer) = ledger.schedule.next().expect("a timer is due");
        let (name, stored) = (timer.name, timer.command.clone());
        ledger.schedule.cancel(name);
        let versions = ledger.versions.find(stored.types);
        let versions = versions.zip(ledger.versions.active());
        let (then, active) = versions.ok_or(Stopped::Format { what: "a timer" })?;
        let command = self.own.build.convert_command(then, active, stored.bytes);
        let command = command.map_err(|why| Stopped::Unreadable {
            version: then.version(),
            what: "a timer",
            reason: why.to_string(),
        })?;
        // Nobody waits for the outcome.
        let _ = self.command(&command, Source::Timer { name }, place, witness)?;
        Ok(command.len())
    }
}
