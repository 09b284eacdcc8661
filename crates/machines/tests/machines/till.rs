//! [`Till`]: a machine for scripted histories with panics and timers.

use {
    crate::group::{Group, client},
    core::time::Duration,
    mosaik_machines::{Batch, Codec, Context, Entry, MAX_OUTPUT_BYTES, Machine, Order},
    serde::{Deserialize, Serialize},
    std::time::UNIX_EPOCH,
};

pub(crate) type Broken = Till<false>;
pub(crate) type Mended = Till<true>;

/// Keeps the numbers that it has been given, as decimal digits.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Till<const IS_MENDED: bool>(u64);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Panics at a 9, after adding it, unless the build is mended.
    Add(u8),
    At {
        name: u32,
        time_ms: u64,
        command: Box<Self>,
    },
    Cancel(u32),
    Pad(Vec<u8>),
    /// Emits this many outputs under a name.
    Emit(String, u32),
    CallLarge,
    EmitLarge,
}

impl<const IS_MENDED: bool> Machine for Till<IS_MENDED> {
    type Answer = u64;
    type Command = Command;
    type Outcome = u64;
    type Output = Vec<u8>;
    type Query = u8;

    const OUTPUTS: &'static [&'static str] = &["bills"];

    fn key(command: &Command) -> Option<&str> {
        match command {
            Command::Emit(name, _) => Some(name),
            _ => None,
        }
    }

    fn query_key(_: &u8) -> Option<&str> {
        Some("bills")
    }

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) -> u64 {
        match command {
            Command::Add(digit) => {
                self.0 = self.0.wrapping_mul(10).wrapping_add(digit.into());
                assert!(IS_MENDED || digit != 9, "a secret");
            }
            Command::At {
                name,
                time_ms,
                command,
            } => {
                let time = UNIX_EPOCH + Duration::from_millis(time_ms);
                cx.at(time, name.to_le_bytes(), &command);
            }
            Command::Cancel(name) => cx.cancel(name.to_le_bytes()),
            Command::Pad(_) => {}
            Command::Emit(name, count) => {
                (0..count).for_each(|_| cx.emit_to(&name, &"k".repeat(300), &Vec::new()));
            }
            Command::CallLarge => cx.call(&Command::Pad(vec![0; 300_000])),
            Command::EmitLarge => cx.emit_to("bills", "", &vec![0; MAX_OUTPUT_BYTES + 1]),
        }
        self.0
    }

    fn query(&self, _: u8) -> u64 {
        self.0
    }
}

pub(crate) fn at(name: u32, time_ms: u64, command: Command) -> Command {
    let command = Box::new(command);
    Command::At {
        name,
        time_ms,
        command,
    }
}

/// Returns the first batch of a session, whose commands have ids from `session` on.
pub(crate) fn batch(group: &Group, session: u128, commands: &[Command]) -> Batch {
    let types = group.active();
    let orders = commands.iter().zip(session..).map(|(command, id)| {
        let command = Codec::new(types.command()).encode_request(command, 1);
        Some(Order {
            id: Some(id),
            command: command.unwrap(),
        })
    });
    Batch {
        types: types.id(),
        origin: client(session, 1, 0),
        orders: orders.collect(),
    }
}

pub(crate) fn submit(group: &mut Group, session: u128, commands: &[Command]) {
    group.append(Entry::Submit(batch(group, session, commands)));
}

/// Returns the state of each of three members, or `None` if the member does not serve.
pub(crate) fn states(group: &Group) -> [Option<u64>; 3] {
    [0, 1, 2].map(|member| group.query(member, 0).ok())
}
