//! [`Program`]: the tool, with a user's machines and tasks in its server.
//!
//! `server` opens the `machines` and starts the `tasks` on each of its nodes. `name` puts the
//! program's name into help and messages.

mod machines;
pub(crate) mod name;
mod tasks;

use {
    core::fmt::{self, Display},
    mosaik::{
        Network,
        machines::{Declaration, Machine, Term},
    },
    std::process::ExitCode,
};
pub(crate) use {
    machines::{Configured, Machines, Skip},
    tasks::Tasks,
};

/// A program with every command and option of the tool `mosaik`, whose `server` also runs your
/// machines and tasks.
///
/// ```no_run
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Accounts;
/// # impl mosaik::machines::Machine for Accounts {
/// #     type Command = (); type Outcome = (); type Query = (); type Answer = (); type Output = ();
/// #     fn apply(&mut self, (): (), _: &mut mosaik::machines::Context<'_, Self>) {}
/// #     fn query(&self, (): ()) {}
/// # }
/// mosaik::machine!(Bank = Accounts, "bank", shards: 16);
///
/// fn main() -> std::process::ExitCode {
///     mosaik_cli::Program::new().machine(Bank).main()
/// }
/// ```
///
/// `bank server -n shop --data-dir data` then starts a server, and `bank ls -n shop` lists its
/// objects. Only `server` and `backup` run your code.
#[derive(Default)]
#[must_use = "a program does nothing until `main` is called"]
pub struct Program {
    pub(crate) machines: Machines,
    pub(crate) tasks: Tasks,
}

impl Program {
    /// Returns the tool itself, which has no machines and no tasks.
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes each server a member of a machine that [`mosaik::machine!`] or a deployment has declared.
    ///
    /// A server does not start if the machine's name or settings are invalid. If a member stops
    /// later, its server logs the cause and becomes unready, but keeps serving its other objects.
    pub fn machine<M: Machine, D: Declaration<M>>(mut self, declaration: D) -> Self {
        self.machines.add(declaration, |_| {});
        self
    }

    /// Like [`machine`](Self::machine), and runs `task` on the leader of the machine, or of each of
    /// its shards, as [`Member::while_leading`](mosaik::machines::Member::while_leading) does.
    pub fn leading<M, D, F, E>(
        mut self,
        declaration: D,
        task: impl FnMut(Term<M>) -> F + Clone + Send + 'static,
    ) -> Self
    where
        M: Machine,
        D: Declaration<M>,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        self.machines.add(declaration, move |member| {
            member.while_leading(task.clone());
        });
        self
    }

    /// Runs `task` on every server, with the server's node and its rights. A typical task is the
    /// worker of a topic.
    ///
    /// The task starts with the node, so the cluster may not be ready yet. After an error or a
    /// panic, the server logs the cause, and starts the task again a second later. After `Ok`, the
    /// task has ended for this node.
    ///
    /// The task is cancelled before the node closes, but tasks that it has spawned are not. A server
    /// that takes a backup's data starts a new node, and the task again.
    pub fn task<E: Display>(
        mut self,
        task: impl AsyncFn(&Network) -> Result<(), E> + Send + Sync + 'static,
    ) -> Self {
        self.tasks.add(task);
        self
    }

    /// Runs the command in the process's arguments, and returns the tool's exit code.
    ///
    /// This starts a Tokio runtime and handles signals. It also logs to standard error, unless the
    /// program has set a `tracing` subscriber.
    ///
    /// Panics if it is called within a runtime, as under `#[tokio::main]`.
    pub fn main(self) -> ExitCode {
        let arguments: Vec<_> = std::env::args_os().collect();
        if let Some(path) = arguments.first()
            && !(self.machines.is_empty() && self.tasks.is_empty())
        {
            name::take_from(path.as_ref());
        }
        crate::start(self, arguments).into()
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Program").finish_non_exhaustive()
    }
}
