//! Tests anonymity against a seeded adversary, in memory.
//!
//! The adversary ([`world`]) is the network, all aggregators, and all servers but one. The
//! [`oracle`] then asks who could have sent each message that it saw. This module is inside the
//! crate so that faults can be planted in the real guards, in test builds only.

mod oracle;
mod world;

use {
    core::cell::Cell,
    world::{Game, World},
};

/// A guard that is switched off, to show that the adversary notices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A server counts the participants of the current round only.
    MinimumOfOneRound,
    /// A client takes a later header as proof that its round was aborted.
    HeaderEndsAttempt,
    /// A client takes part in rounds before its start, whose records it cannot read.
    StartInTheFuture,
}

thread_local! {
    static PLANTED: Cell<Option<Fault>> = const { Cell::new(None) };
}

impl Fault {
    pub(crate) fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }
}

/// Returns the number of messages that the adversary saw, or describes one that is not hidden.
fn play(seed: u64, game: Game) -> Result<usize, String> {
    oracle::check(&World::play(seed, game)).map_err(|why| format!("seed {seed}, {game:?}: {why}"))
}

fn first_finding(game: Game) -> u64 {
    let is_found = |seed: &u64| {
        play(*seed, game)
            .inspect_err(|why| println!("{why}"))
            .is_err()
    };
    (0..200)
        .find(is_found)
        .expect("the adversary finds a sender")
}

// Guarantees: Z1
#[test]
fn every_message_has_the_minimum_of_possible_senders() {
    let seeds = std::env::var("ZIPNET_ADVERSARY_SEEDS").map_or(40, |count| count.parse().unwrap());
    let mut messages = 0;
    for seed in 0..seeds {
        let game = [Game::ONE_ATTEMPT, Game::RESENDS][seed % 2];
        messages += play(seed as u64, game).unwrap();
    }
    println!("{seeds} seeds, {messages} messages");
    assert!(messages >= seeds, "silence proves nothing");
}

#[test]
fn the_adversary_finds_each_planted_fault() {
    for fault in [
        Fault::MinimumOfOneRound,
        Fault::HeaderEndsAttempt,
        Fault::StartInTheFuture,
    ] {
        println!("{fault:?}");
        PLANTED.set(Some(fault));
        let seed = first_finding(Game::RESENDS);
        PLANTED.set(None);
        play(seed, Game::RESENDS).unwrap();
    }
}

/// The limit that `TRUST.md` describes under "Resending".
#[test]
fn resending_a_message_that_was_read_and_destroyed_can_reveal_its_sender() {
    first_finding(Game {
        destroys: true,
        ..Game::RESENDS
    });
}
