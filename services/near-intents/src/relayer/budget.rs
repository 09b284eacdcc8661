//! [`Budget`]: limits the gas that a relayer attaches per hour.
//!
//! It counts attached gas, because the receiver of a call may burn whatever is left over.

use {
    super::queue::Class,
    parking_lot::Mutex,
    std::time::{Duration, Instant},
};

const PERIOD: Duration = Duration::from_hours(1);
/// The share of the budget for each class together with the less urgent ones.
const SHARES: [(Class, f64, &str); 3] = [
    (Class::Trade, 1.0, "all settlements"),
    (Class::Payment, 0.5, "settlements other than trades"),
    (Class::Free, 0.25, "messages that move no tokens"),
];

/// A token bucket for each share, which holds an hour's gas.
pub(super) struct Budget {
    hourly_tgas: u64,
    /// When each bucket is full again.
    full: Mutex<[Instant; SHARES.len()]>,
}

impl Budget {
    /// `hourly_tgas` must not be 0.
    pub(super) fn new(hourly_tgas: u64) -> Self {
        let full = Mutex::new([Instant::now(); SHARES.len()]);
        Self { hourly_tgas, full }
    }

    /// Takes `tgas` from the budget, or returns the reason to give to the client.
    pub(super) fn spend(&self, class: Class, tgas: u64, now: Instant) -> Result<(), String> {
        let mut full = self.full.lock();
        let mut after = *full;
        let shares = SHARES.iter().take_while(|(from, ..)| *from <= class);
        for (at, (_, share, name)) in after.iter_mut().zip(shares) {
            *at = now.max(*at) + PERIOD.mul_f64(tgas as f64 / (self.hourly_tgas as f64 * share));
            if *at > now + PERIOD {
                return Err(format!(
                    "the relayer's gas budget for {name} is spent; try again later"
                ));
            }
        }
        *full = after;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_class_spends_the_share_of_a_more_urgent_one_and_the_budget_refills() {
        let (budget, begun) = (Budget::new(1000), Instant::now());
        for (minutes, expected) in [(0, [25, 25, 50]), (12, [5, 5, 10]), (600, [25, 25, 50])] {
            let now = begun + Duration::from_mins(minutes);
            let drain = |class| {
                (0..999)
                    .filter(|_| budget.spend(class, 10, now).is_ok())
                    .count()
            };
            assert_eq!(
                [Class::Free, Class::Payment, Class::Trade].map(drain),
                expected
            );
        }
    }
}
