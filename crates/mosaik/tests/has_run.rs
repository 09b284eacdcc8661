//! Every error of an operation with effects tells in the same way whether a retry is safe.

use mosaik::{
    Digest,
    channels::ChannelError,
    collections,
    functions::CallError,
    groups::{CommandError, Halted, Index, ManageError, NoOp},
    keepers,
    primitives::encoding::EncodeError,
    streams::producer,
    topics,
};

const YES: Option<bool> = Some(true);
const MAYBE: Option<bool> = None;
const NO: Option<bool> = Some(false);

macro_rules! check {
    ($expected:expr, $($error:expr),+) => {
        $(assert_eq!($error.has_run(), $expected, "{}", stringify!($error));)+
    };
}

#[test]
fn every_error_tells_whether_its_operation_has_run() {
    type Call = CallError<()>;
    type Command = CommandError<NoOp>;
    type Write = collections::Error<()>;
    type Stream = producer::Error<()>;
    type Topic = topics::Error;
    type Admin = keepers::Error;
    type Machine = mosaik::machines::Error;
    let why = String::new;

    check!(YES, Machine::Unreadable(why()));
    check!(MAYBE, Machine::Unknown(why()), Machine::Closed);
    check!(
        NO,
        Machine::Unavailable(why()),
        Machine::IdInUse,
        Machine::OutboxFull,
        Machine::TooManyIds,
        Machine::TermEnded
    );

    check!(YES, Call::Application(()), Call::Decode(why().into()));
    check!(MAYBE, Call::Timeout, Call::Unknown(why().into()));
    check!(
        NO,
        Call::Unavailable,
        Call::Transport(why().into()),
        Call::Encode(why().into())
    );
    check!(YES, Command::NoResult(Index::from(1_u64)));
    check!(
        MAYBE,
        Command::GroupTerminated,
        Command::Unknown {
            commands: Vec::new(),
            accepted: None
        }
    );
    check!(
        NO,
        Command::NoCommands,
        Command::Offline(Vec::new()),
        Command::Overloaded(Vec::new()),
        Command::NotAllowed(Vec::new()),
        Command::Halted(Vec::new(), Halted::Diverged)
    );
    check!(MAYBE, ManageError::Unknown, ManageError::Ended);
    check!(
        NO,
        ManageError::Offline,
        ManageError::NotAllowed,
        ManageError::Denied(String::new()),
        ManageError::StillRunning,
        ManageError::LastVoter,
        ManageError::InUse
    );
    check!(MAYBE, Write::Unknown(()), Write::NetworkDown);
    check!(
        NO,
        Write::Offline(()),
        Write::Overloaded(()),
        Write::NotAllowed(()),
        Write::Fenced(()),
        Write::Displaced(()),
        Write::UnreadableByMember((), why()),
        Write::Full(()),
        Write::Invalid((), why()),
        Write::NotKept((), why()),
        Write::Denied((), why()),
        Write::Halted((), Halted::Diverged),
        Write::Migrated((), Digest::random()),
        Write::MigrationFailed((), why())
    );
    check!(MAYBE, Topic::Unknown(why()), Topic::Closed);
    check!(
        NO,
        Topic::Unavailable(why()),
        Topic::NotFound,
        Topic::NotAllowed(why()),
        Topic::DiskFull(why()),
        Topic::Overloaded,
        Topic::WrongType(why()),
        Topic::Stale
    );
    check!(MAYBE, Stream::Closed(None));
    check!(
        NO,
        Stream::Closed(Some(())),
        Stream::Full(()),
        Stream::Offline(()),
        Stream::Encoding((), EncodeError::SerdeSerCustom)
    );
    check!(MAYBE, Admin::Unknown(why()));
    check!(
        NO,
        Admin::Unavailable(why()),
        Admin::NotFound(why()),
        Admin::NotAllowed(why()),
        Admin::InUse(why()),
        Admin::Invalid(why()),
        Admin::File(why())
    );
    check!(MAYBE, ChannelError::Closed);
    check!(NO, ChannelError::TooLarge { len: 2, max: 1 });

    #[cfg(feature = "zones")]
    {
        use mosaik::zones::{OrderError, OwnerError};
        check!(
            MAYBE,
            OrderError::Unavailable,
            OrderError::Replayed,
            OrderError::Keyring(why())
        );
        check!(
            NO,
            OrderError::NotOwner,
            OrderError::Malformed,
            OrderError::AlreadyRunning
        );
        check!(
            MAYBE,
            OwnerError::Timeout("guests"),
            OwnerError::Incomplete(Vec::new())
        );
        check!(NO, OwnerError::WrongKey);
    }
}
