//! [`Versions`]: the versions that have been active, and those that the members can run.

use {
    crate::{
        Error, Types,
        entry::{Process, Statement, process_of},
        planted,
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

pub(super) const MAX_NAME_CHARS: usize = 64;
/// Beyond this many members, the oldest statement is forgotten. No group has more at once.
const MAX_STATEMENTS: usize = 1_024;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Versions {
    /// The active version is last. Remembered outcomes and outputs may be in the earlier ones.
    all: Vec<Types>,
    /// The index of the latest roll call.
    roll: u64,
    /// Each member's latest statement, with its index.
    statements: BTreeMap<Digest, (u64, Statement)>,
}

impl Versions {
    pub(super) fn active(&self) -> Option<&Types> {
        self.all.last()
    }

    pub(super) fn all(&self) -> &[Types] {
        &self.all
    }

    pub(super) fn find(&self, id: u64) -> Option<&Types> {
        self.all.iter().rfind(|types| types.id() == id)
    }

    pub(super) const fn roll(&self) -> u64 {
        self.roll
    }

    pub(super) const fn call_roll(&mut self, index: u64) -> u64 {
        self.roll = index;
        index
    }

    pub(super) fn statement(&self, member: &Digest) -> Option<&Statement> {
        self.statements.get(member).map(|(_, statement)| statement)
    }

    /// Returns the process that has made each member's latest statement.
    pub(super) fn processes(&self) -> impl Iterator<Item = Process> {
        let statements = self.statements.values();
        statements.map(|(_, statement)| process_of(statement.member, statement.process))
    }

    /// Returns the index and the roll call of a member's statement, if `process` has made it.
    pub(super) fn stated_by(&self, member: &Digest, process: u64) -> Option<(u64, u64)> {
        let (index, statement) = self.statements.get(member)?;
        (statement.process == process).then_some((*index, statement.roll))
    }

    pub(super) fn note(&mut self, mut statement: Statement, index: u64) {
        // A statement from a merged fork may name a roll call that this history has yet to reach.
        if statement.roll > self.roll {
            statement.roll = 0;
        }
        self.statements.insert(statement.member, (index, statement));
        if self.statements.len() > MAX_STATEMENTS {
            let oldest = self.statements.values().map(|(index, _)| *index).min();
            self.statements
                .retain(|_, (index, _)| Some(*index) != oldest);
        }
    }

    pub(super) fn activate(&mut self, types: Types) {
        for (_, statement) in self.statements.values_mut() {
            statement
                .types
                .take_if(|stated| stated.version() <= types.version());
        }
        self.all.push(types);
    }

    /// Returns the types of `version` if it can be activated, or `None` if it is active.
    pub(super) fn agreed(
        &self,
        version: u32,
        roll: u64,
        voters: &[Digest],
    ) -> Result<Option<Types>, Error> {
        let active = self
            .active()
            .ok_or_else(|| Error::Unavailable("the machine is starting".to_owned()))?;
        if version == active.version() {
            return Ok(None);
        }
        if version < active.version() {
            return Err(Error::Invalid(format!(
                "version {} is active, and a machine cannot go back to version {version}",
                active.version()
            )));
        }
        let lacking = voters
            .iter()
            .filter_map(|voter| self.objection(voter, version, roll));
        let lacking: Vec<_> = lacking.collect();
        if !lacking.is_empty() && !planted("activates-alone") {
            return Err(Error::VotersLackVersion {
                version,
                voters: lacking,
            });
        }
        let mut stated = voters
            .iter()
            .filter_map(|voter| self.statement(voter)?.types.as_ref())
            .filter(|types| types.version() == version);
        let types = stated.next().ok_or_else(|| {
            Error::Invalid(format!(
                "no voter's `VERSION` is {version}, so the types of that version are unknown; activate the voters' own version"
            ))
        })?;
        if stated.any(|other| other != types) {
            return Err(Error::Invalid(format!(
                "the voters' builds give version {version} different types; deploy one build"
            )));
        }
        // A topic takes only items whose type reads all of its earlier ones.
        types.output().reads(active.output()).map_err(|why| {
            Error::Invalid(format!(
                "the outputs' type of version {version} must read those of version {}: {why}",
                active.version()
            ))
        })?;
        Ok(Some(types.clone()))
    }

    /// Returns why a voter does not count as able to run `version`.
    fn objection(&self, voter: &Digest, version: u32, roll: u64) -> Option<String> {
        let Some(statement) = self.statement(voter) else {
            return Some(format!("{} has not answered", voter.short()));
        };
        let Statement {
            name,
            oldest,
            newest,
            ..
        } = statement;
        let voter = format!("{} ({})", name.escape_debug(), voter.short());
        if statement.roll < roll && !planted("trusts-old-statements") {
            Some(format!("{voter} has not answered"))
        } else if !(oldest..=newest).contains(&&version) {
            Some(format!(
                "{voter} runs {}",
                crate::error::describe_versions(*oldest, *newest)
            ))
        } else {
            None
        }
    }
}
