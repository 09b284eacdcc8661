//! Tests anonymity against a seeded adversary, in memory.
//!
//! The adversary ([`world`]) is the network, all aggregators, and all servers but one. The
//! [`oracle`] then asks who could have sent each message that it saw. This module is inside the
//! crate so that faults can be planted in the real guards, in test builds only.

mod oracle;
mod world;

use {
    crate::ServerId,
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
    /// A client resends on the statement of any one server.
    OneStatementSuffices,
    /// A client accepts the statement of a server that has restarted since the round.
    StatementOfAnotherRun,
    /// A server opens slots that it has declared closed.
    OpensAfterStatement,
    /// A server declares slots closed that it has opened.
    StatementAfterOpening,
}

thread_local! {
    static PLANTED: Cell<Option<Fault>> = const { Cell::new(None) };
}

impl Fault {
    pub(crate) fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }

    /// Returns whether a faulty client takes a statement by `author` for one by `awaited`.
    pub(crate) fn excuses(awaited: &ServerId, author: &ServerId) -> bool {
        Self::OneStatementSuffices.is_planted()
            || Self::StatementOfAnotherRun.is_planted() && awaited.key == author.key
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
    (0..1000)
        .find(is_found)
        .expect("the adversary finds a sender")
}

// Guarantees: Z1
#[test]
fn every_message_has_the_minimum_of_possible_senders() {
    let seeds = std::env::var("ZIPNET_ADVERSARY_SEEDS").map_or(40, |count| count.parse().unwrap());
    let (mut messages, mut safe_messages) = (0, 0);
    for seed in 0..seeds {
        let game = [Game::ONE_ATTEMPT, Game::RESENDS][seed % 2];
        messages += play(seed as u64, game).unwrap();
        safe_messages += play(seed as u64, Game::SAFE_RESENDS).unwrap();
    }
    println!("{seeds} seeds, {messages} messages, and {safe_messages} with safe resends");
    assert!(
        messages.min(safe_messages) >= seeds,
        "silence proves nothing"
    );
}

#[test]
fn the_adversary_finds_each_planted_fault() {
    for (fault, game) in [
        (Fault::MinimumOfOneRound, Game::RESENDS),
        (Fault::HeaderEndsAttempt, Game::RESENDS),
        (Fault::StartInTheFuture, Game::RESENDS),
        (Fault::OneStatementSuffices, Game::SAFE_RESENDS),
        (Fault::StatementOfAnotherRun, Game::SAFE_RESENDS),
        (Fault::OpensAfterStatement, Game::SAFE_RESENDS),
        (Fault::StatementAfterOpening, Game::SAFE_RESENDS),
    ] {
        println!("{fault:?}");
        PLANTED.set(Some(fault));
        let seed = first_finding(game);
        PLANTED.set(None);
        play(seed, game).unwrap();
    }
}

/// The limit without safe resends, which `TRUST.md` describes under "Resending".
#[test]
fn resending_a_message_that_was_read_and_destroyed_can_reveal_its_sender() {
    first_finding(Game {
        destroys: true,
        ..Game::RESENDS
    });
}
