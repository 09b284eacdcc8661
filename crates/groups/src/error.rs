//! Errors of groups, their commands and their queries.

use {
    super::{Link, cursor::Cursor, index::Index, machine::StateMachine},
    core::fmt,
    mosaik_peers::{
        discovery, primitives::encoding::EncodeError, transport::LinkError, util::texts,
    },
    mosaik_state::collections::LacksLevel,
    std::sync::Arc,
};

/// An error from joining a group or establishing a bond.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// This node has left the group, or the network is closed.
    #[error("Group has been terminated")]
    GroupTerminated,
    /// The peer did not prove that it has the group's key.
    #[error("Invalid group secret key proof provided")]
    InvalidGroupKeyProof,
    /// The peer has no ticket that admits it.
    #[error("Unauthorized")]
    Unauthorized,
    /// The peer could not be reached, or closed the connection.
    #[error("Link error: {0}")]
    Link(#[source] LinkError),
    /// This node already has a bond with the peer.
    #[error("An active bond already exists with this peer")]
    AlreadyBonded(Box<Link>),
    /// Discovery refused to advertise the group.
    #[error("Discovery error: {0}")]
    Discovery(#[source] discovery::Error),
}

/// Why a group has stopped on this node. It may continue on others.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Halted {
    /// The state machine panicked while it applied a command.
    #[error("state machine panicked at command {index}: {message}")]
    Panicked {
        /// The command's index.
        index: Index,
        /// The panic message.
        message: Arc<str>,
    },
    /// A committed command cannot be decoded as the state machine's command type.
    #[error("command {index} cannot be decoded: {message}")]
    Undecodable {
        /// The command's index.
        index: Index,
        /// The decoding error.
        message: Arc<str>,
    },
    /// This member's store has failed.
    #[error("storage failed: {0}")]
    Storage(Arc<str>),
    /// This durable member needs a snapshot because the others have compacted their logs, but its
    /// state machine cannot save one to disk.
    #[error(
        "catching up requires a snapshot, but the state machine cannot be saved: \
         implement `StateMachine::save` and `StateMachine::restore`"
    )]
    CannotSave,
    /// This member is on the losing side of a merge, and its state machine cannot be reset to apply
    /// the winner's commands. The member still votes, stores the log and knows the leader, but
    /// executes no commands and answers no queries until the node is restarted.
    #[error(
        "the group merged with another side of it, and the state machine or its store cannot start \
         over: restart this node. To avoid this, join with `with_state_machine_fn(Machine::default)`, \
         or implement `StateMachine::start_over`"
    )]
    CannotStartOver,
    /// An older process is running with this node's key, for example because the data directory was
    /// copied. Stop one of the two. If you stop the older one, join the group again.
    #[error("{0}")]
    SharedKey(discovery::SharedKey),
    /// Any other reason.
    #[error("{0}")]
    Other(Arc<str>),
    /// This member's state differs from the majority's. The member still votes and stores the log,
    /// but executes no commands and answers no queries until its state agrees again or has been
    /// replaced.
    #[error("this replica's state differs from the majority's; `mosaik inspect` has the remedy")]
    Diverged,
    /// The state machine's command type has changed so that stored commands would run as others.
    /// The data is untouched.
    #[error(
        "the stored commands would be misread, because the command type has changed: {0}. Undo that change, and append a \
         new variant instead. If this is the type that wrote the log, delete the file `machines` in the data directory"
    )]
    OtherCommands(Arc<str>),
    /// A member of a machine cannot give the commands the meaning that they have
    /// on the others.
    #[error("{0}")]
    Machine(mosaik_machines::Stopped),
    /// A later release has raised the data's feature level. The data is untouched, and opens once
    /// this node is upgraded.
    #[error("{}", LacksLevel { needed: *.needed, supported: *.supported })]
    FeatureLevel {
        /// The data's level.
        needed: u32,
        /// The newest level that this node supports.
        supported: u32,
    },
}

/// An error from executing commands.
///
/// Most variants return the commands to the caller. Except with [`CommandError::Unknown`],
/// returned commands were not and will not be executed, so it is safe to submit them again.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum CommandError<M: StateMachine> {
    /// No leader accepted the commands in time. They were not and will not be executed.
    /// If the group is stalled, [`GroupStatus::stall`](super::GroupStatus::stall) says why.
    #[error("Group is temporarily offline and cannot process commands")]
    Offline(Vec<M::Command>),
    /// The list of commands was empty.
    #[error("No commands provided")]
    NoCommands,
    /// This node has left the group, or the network is closed. Commands that had already been sent
    /// may or may not be executed.
    #[error("Group is terminated")]
    GroupTerminated,
    /// A command cannot be encoded. None of the commands was or will be executed.
    #[error("Command encoding error: {1}")]
    Encoding(Vec<M::Command>, #[source] EncodeError),
    /// A command cannot be decoded from its own encoding, so no member could apply it. None of the
    /// commands was or will be executed. Contains the decoding error.
    #[error("Command cannot be read back from its own bytes: {1}")]
    Unreadable(Vec<M::Command>, Arc<str>),
    /// The outcome was not known in time. Either all of the commands were executed or none were,
    /// and they may still be executed later. Submitting them again may execute them twice.
    #[error("The outcome of the commands is not known")]
    Unknown {
        /// The commands whose outcome is unknown, returned to the caller.
        commands: Vec<M::Command>,
        /// The log position that a leader assigned to the first command, if it reported one. If the
        /// group commits a different command at that index, this log entry was discarded.
        accepted: Option<Cursor>,
    },
    /// The commands are larger than the group accepts at once. They were not and will not be
    /// executed.
    #[error("Commands of {bytes} bytes exceed the limit of {max}")]
    TooLarge {
        /// The rejected commands, returned to the caller.
        commands: Vec<M::Command>,
        /// The total encoded size of the commands, in bytes.
        bytes: usize,
        /// The maximum total size of commands that the group accepts at once, in bytes.
        max: usize,
    },
    /// There are more commands than the group accepts at once. They were not and will not be
    /// executed.
    #[error("Too many commands at once, at most {max} are taken")]
    TooMany {
        /// The rejected commands, returned to the caller.
        commands: Vec<M::Command>,
        /// The maximum number of commands that the group accepts at once.
        max: usize,
    },
    /// Too many commands are waiting already. These were not and will not be executed.
    #[error("Too many commands are waiting")]
    Overloaded(Vec<M::Command>),
    /// The group has stopped on this node. The commands were not and will not be executed.
    #[error("Group has stopped on this node: {1}")]
    Halted(Vec<M::Command>, #[source] Halted),
    /// The group's members accept none of this node's tickets. The commands were not and will not
    /// be executed.
    #[error("This node has no ticket that admits it to the group")]
    NotAllowed(Vec<M::Command>),
    /// The command **was executed** at this index, but this member received its effect through
    /// state synchronisation, so it has no result. Only
    /// [`Group::execute_with_result`](super::Group::execute_with_result) returns this.
    #[error(
        "Command {0} was executed, but its result is not known: this member caught up from another \
         member's state instead of applying it"
    )]
    NoResult(Index),
}

impl<M: StateMachine> CommandError<M> {
    /// Returns the commands, or an empty list if the error does not hand them back.
    pub fn into_commands(self) -> Vec<M::Command> {
        match self {
            Self::Offline(commands)
            | Self::Encoding(commands, _)
            | Self::Unreadable(commands, _)
            | Self::Unknown { commands, .. }
            | Self::TooLarge { commands, .. }
            | Self::TooMany { commands, .. }
            | Self::Overloaded(commands)
            | Self::NotAllowed(commands)
            | Self::Halted(commands, _) => commands,
            Self::NoCommands | Self::GroupTerminated | Self::NoResult(_) => Vec::new(),
        }
    }

    /// Returns whether the commands were executed, or `None` if that is unknown.
    ///
    /// After `Some(false)`, it is safe to try again.
    pub const fn has_run(&self) -> Option<bool> {
        match self {
            Self::NoResult(..) => Some(true),
            Self::GroupTerminated | Self::Unknown { .. } => None,
            Self::Offline(..)
            | Self::NoCommands
            | Self::Encoding(..)
            | Self::Unreadable(..)
            | Self::TooLarge { .. }
            | Self::TooMany { .. }
            | Self::Overloaded(..)
            | Self::Halted(..)
            | Self::NotAllowed(..) => Some(false),
        }
    }

    /// Returns `true` if the commands are guaranteed never to be executed.
    pub const fn is_surely_not_done(&self) -> bool {
        matches!(self.has_run(), Some(false))
    }
}

impl<M: StateMachine> fmt::Debug for CommandError<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Offline(_) => "Offline",
            Self::NoCommands => "NoCommands",
            Self::GroupTerminated => "GroupTerminated",
            Self::Encoding(..) => "Encoding",
            Self::Unreadable(..) => "Unreadable",
            Self::Unknown { .. } => "Unknown",
            Self::TooLarge { .. } => "TooLarge",
            Self::TooMany { .. } => "TooMany",
            Self::NoResult(_) => "NoResult",
            Self::NotAllowed(_) => "NotAllowed",
            Self::Overloaded(_) => "Overloaded",
            Self::Halted(..) => "Halted",
        };
        write!(f, "{name}({self})")
    }
}

/// Why a query was not answered. Most variants hand the query back.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum QueryError<M: StateMachine> {
    /// No leader confirmed the read in time, or this member is installing a snapshot.
    /// If the group is stalled, [`GroupStatus::stall`](super::GroupStatus::stall) says why.
    #[error("Group is temporarily offline and cannot answer queries")]
    Offline(M::Query),
    /// This node has left the group, or the network is closed.
    #[error("Group is terminated")]
    GroupTerminated,
    /// The query cannot be encoded.
    #[error("Query encoding error: {1}")]
    Encoding(M::Query, #[source] EncodeError),
    /// Too many queries are waiting already.
    #[error("Too many queries are waiting")]
    Overloaded(M::Query),
    /// The state machine panicked while it answered. Contains the panic message.
    #[error("State machine panicked at a query: {0}")]
    Panicked(Arc<str>),
    /// The group has stopped on this node.
    #[error("Group has stopped on this node: {1}")]
    Halted(M::Query, #[source] Halted),
    /// The group's members accept none of this node's tickets.
    #[error("This node has no ticket that admits it to the group")]
    NotAllowed(M::Query),
}

impl<M: StateMachine> fmt::Debug for QueryError<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Offline(_) => "Offline",
            Self::GroupTerminated => "GroupTerminated",
            Self::Encoding(..) => "Encoding",
            Self::Overloaded(_) => "Overloaded",
            Self::Panicked(_) => "Panicked",
            Self::NotAllowed(_) => "NotAllowed",
            Self::Halted(..) => "Halted",
        };
        write!(f, "{name}({self})")
    }
}

#[doc(hidden)]
impl Halted {
    pub const fn lacking(LacksLevel { needed, supported }: LacksLevel) -> Self {
        Self::FeatureLevel { needed, supported }
    }

    /// Returns a reason for halting whose remedy is a restart.
    pub fn until_restart(why: &str) -> Self {
        Self::Other(texts::until_restart(why).into())
    }

    /// Returns the cause for clients and health checks. Leaves out the messages of panics and
    /// decoding errors, which come from the program and may quote its data.
    pub fn summary(&self) -> String {
        match self {
            Self::Panicked { index, .. } => {
                format!("the state machine panicked at command {index}")
            }
            Self::Undecodable { index, .. } => format!("command {index} cannot be decoded"),
            Self::Other(why) if let Some((what, _)) = texts::split_panic(why) => {
                format!("the {what} panicked")
            }
            _ => self.to_string(),
        }
    }

    /// Returns the message of the program's panic, if one is the cause.
    pub fn panic_message(&self) -> Option<&str> {
        match self {
            Self::Panicked { message, .. } => Some(message),
            Self::Other(why) => Some(texts::split_panic(why)?.1),
            _ => None,
        }
    }

    /// Returns whether a restart is the remedy. After a panic of the state machine, it would only
    /// repeat the panic.
    pub fn needs_restart(&self) -> bool {
        match self {
            Self::Storage(_) | Self::CannotStartOver => true,
            Self::Other(why) => texts::needs_restart(why),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::NoOp};

    #[test]
    fn clients_learn_of_a_panic_without_its_message() {
        let (index, message) = (Index::from(7u64), Arc::<str>::from("secret"));
        let in_save = texts::panicked("state machine", &message);
        for halted in [
            Halted::Panicked { index, message },
            Halted::Other(in_save.into()),
        ] {
            assert_eq!(halted.panic_message(), Some("secret"));
            let status = crate::GroupStatus {
                halted: Some(halted),
                ..Default::default()
            };
            let told = status.obstacle().unwrap();
            assert!(told.starts_with("the state machine panicked"), "{told}");
            assert!(!told.contains("secret"), "{told}");
        }
    }

    #[test]
    fn error_messages_are_stable() {
        let texts = [
            CommandError::<NoOp>::Offline(vec![()]).to_string(),
            CommandError::<NoOp>::NoCommands.to_string(),
            CommandError::<NoOp>::GroupTerminated.to_string(),
            Error::GroupTerminated.to_string(),
            Error::InvalidGroupKeyProof.to_string(),
            Error::Unauthorized.to_string(),
            Error::Link(LinkError::Timeout).to_string(),
        ];
        let expected = [
            "Group is temporarily offline and cannot process commands",
            "No commands provided",
            "Group is terminated",
            "Group has been terminated",
            "Invalid group secret key proof provided",
            "Unauthorized",
            "Link error: peer did not answer in time",
        ];
        assert_eq!(texts, expected);
    }

    #[test]
    fn errors_return_commands_and_only_unknown_may_have_run() {
        let unknown = CommandError::<NoOp>::Unknown {
            commands: vec![(), ()],
            accepted: None,
        };
        assert!(!unknown.is_surely_not_done());
        assert_eq!(unknown.into_commands().len(), 2);
        assert!(CommandError::<NoOp>::Overloaded(vec![()]).is_surely_not_done());
    }
}
