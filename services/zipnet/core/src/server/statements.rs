//! What a server says of the slots that it kept closed, and how it stops without losing a message.

use {
    super::Server,
    crate::{Committee, committee::Live, statement::Statement},
};

/// A server's memory for its statements.
#[derive(Default)]
pub(super) struct Witness {
    has_safe_resends: bool,
    /// The first round for which this run of the server has pads.
    pub(super) first_round: Option<u64>,
    /// The server has promised to open no slots up to this round.
    closed_through: u64,
    /// The size of the latest roster.
    pub(super) servers: usize,
    /// Once the server is stopping, the first round that had not ended then.
    stopping_in: Option<u64>,
}

impl Witness {
    pub(super) fn may_open(&self, round: u64) -> bool {
        #[cfg(test)]
        if crate::adversary::Fault::OpensAfterStatement.is_planted() {
            return true;
        }
        round > self.closed_through
    }
}

impl Server {
    /// Sets whether the server signs which slots it kept closed, as [clients with safe
    /// resends](crate::Client::set_safe_resends) need. All servers must have the same setting.
    pub const fn set_safe_resends(&mut self, is_on: bool) {
        self.witness.has_safe_resends = is_on;
    }

    /// Begins to leave the roster. Keep calling [`Server::poll`] until [`Server::has_stopped`].
    ///
    /// A server cannot know after a restart which slots it opened, so it has to say that first.
    pub fn stop(&mut self, committee: &Committee) {
        if self.witness.has_safe_resends {
            let round = committee.round() + u64::from(committee.state.live.is_none());
            self.witness.stopping_in.get_or_insert(round);
        }
    }

    pub(super) const fn is_stopping(&self) -> bool {
        self.witness.stopping_in.is_some()
    }

    /// Returns whether no message depends on this server any more, after [`Server::stop`].
    pub fn has_stopped(&self, committee: &Committee) -> bool {
        let (Some(first), state) = (self.witness.stopping_in, &committee.state) else {
            return true;
        };
        // The others need a majority to store their statements, so this also waits for those.
        let servers = self.witness.servers.max(self.params.min_servers as usize);
        let is_settled = |round| {
            !self.owes_statement(committee, round)
                && (round < first || state.statements.authors(round).count() >= servers)
        };
        !committee.roster().contains(&self.id)
            && !state.live.as_ref().is_some_and(Live::is_closed)
            && state.round_with_slots().is_none_or(is_settled)
    }

    fn owes_statement(&self, committee: &Committee, round: u64) -> bool {
        let (witness, state) = (&self.witness, &committee.state);
        let has_opened_all = self.released.as_ref().is_some_and(|it| {
            it.round > round || it.round == round && it.opens_slots && it.absent.is_empty()
        });
        #[cfg(test)]
        let has_opened_all =
            has_opened_all && !crate::adversary::Fault::StatementAfterOpening.is_planted();
        witness.has_safe_resends
            && !has_opened_all
            && witness.first_round.is_some_and(|first| first <= round)
            && state.registry.knows(&self.id)
            && !state.statements.authors(round).any(|it| it == self.id)
    }

    /// Returns the statement that the committee lacks, once this server has its partial for the round
    /// or the round is over. The committee's state decides only when the server speaks.
    pub(crate) fn statement(&mut self, committee: &Committee) -> Option<Statement> {
        let round = committee.state.round_with_slots();
        let round = round.filter(|round| self.owes_statement(committee, *round))?;
        let is_live = committee
            .state
            .live
            .as_ref()
            .is_some_and(|it| it.header.round == round);
        let only = match self.released.as_ref().filter(|it| it.round == round) {
            Some(released) => released.opens_slots.then(|| released.absent.clone()),
            None if is_live => return None,
            None => {
                self.witness.closed_through = round.max(self.witness.closed_through);
                None
            }
        };
        #[cfg(test)]
        let only = only.filter(|_| !crate::adversary::Fault::StatementAfterOpening.is_planted());
        Some(Statement::new(
            &self.params,
            (self.id, &self.key),
            round,
            only,
        ))
    }
}
