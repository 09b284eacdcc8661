//! [`Predecessor`]: the plain [`StateMachine`] of a group that becomes a machine in place.
//!
//! Until the conversion, the group's log and snapshots are that state machine's, so its earlier
//! builds remain members. The first entry with [`MARKER`] converts the state, and all later entries
//! have it.

use {
    crate::machines::{Machine, Types},
    bytes::Bytes,
    mosaik_groups::{ApplyContext, Halted, LeadershipPreference, StateMachine},
    mosaik_machines::Entry,
    mosaik_primitives::{Datum, UniqueId},
    std::io,
};

/// Precedes the machine's entries and snapshots. No integer, length, enum, option or boolean starts
/// like this, so an earlier build stops instead of misreading them.
pub(super) const MARKER: &[u8] =
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xffmosaik machine";

/// Creates the predecessor in its initial state.
pub(super) type Make = Box<dyn Fn() -> Box<dyn Predecessor> + Send + Sync>;

pub(super) trait Predecessor: Send + Sync {
    fn signature(&self) -> UniqueId;

    fn leadership_preference(&self) -> LeadershipPreference;

    fn apply(&mut self, command: &Bytes, context: &dyn ApplyContext) -> Result<(), Halted>;

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool>;

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool>;

    /// Returns the machine's first state, encoded in the build's newest version.
    fn convert(self: Box<Self>) -> Result<Bytes, String>;
}

pub(super) struct Plain<S, M> {
    pub(super) machine: S,
    pub(super) convert: fn(S) -> M,
}

impl<S: StateMachine, M: Machine> Predecessor for Plain<S, M> {
    fn signature(&self) -> UniqueId {
        self.machine.signature()
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        self.machine.leadership_preference()
    }

    fn apply(&mut self, command: &Bytes, context: &dyn ApplyContext) -> Result<(), Halted> {
        let command = S::decode_command(command).map_err(|why| Halted::Undecodable {
            index: context.committed().index(),
            message: why.to_string().into(),
        })?;
        self.machine.apply_batch([command], context);
        Ok(())
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        self.machine.save(out)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        self.machine.restore(from)
    }

    fn convert(self: Box<Self>) -> Result<Bytes, String> {
        let state = (self.convert)(self.machine);
        state.encode().map_err(|_| state.why_refused())
    }
}

/// Returns the command that converts the group to the version `types`.
pub(super) fn conversion(types: &Types) -> Bytes {
    let found = Entry::Found {
        types: types.clone(),
        state: Bytes::new(),
    };
    [MARKER, &found.encode()].concat().into()
}

/// Returns the entry that founds the machine with the converted state. The state may be too large
/// for the log, so every member converts its own. That fails unless this build has the types that
/// `command` names.
pub(super) fn founding(
    predecessor: Box<dyn Predecessor>,
    command: &[u8],
    types: &Types,
) -> Result<Bytes, Halted> {
    if *command != conversion(types) {
        let why = "another build has converted the group to a machine; start that build, until it has saved a snapshot";
        return Err(Halted::Other(why.into()));
    }
    let state = predecessor.convert().map_err(|why| {
        Halted::Other(format!("the converted state cannot be encoded: {why}").into())
    })?;
    let types = types.clone();
    Ok(Entry::Found { types, state }.encode())
}
