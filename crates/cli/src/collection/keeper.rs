//! The subcommands `keep`, `leave` and `delete`, and the ways in which a command is stopped.

use {
    super::{Collection, CollectionArgs, Node, Role, TypeArgs, online},
    crate::{
        args::TimeoutArgs,
        failure::Failure,
        io::{
            confirm::{confirm, warn_below_min_voters},
            output,
        },
        session::{interrupted, say, unless_interrupted},
    },
    clap::{Args, ValueHint},
    core::{cell::Cell, time::Duration},
    mosaik::{collections::dynamic::Kind, groups::ManageError},
    std::path::PathBuf,
};

#[derive(Debug, Args)]
pub(crate) struct KeepArgs {
    /// Also store it on disk, in this directory. Each keeper needs its own [default: `MOSAIK_DATA_DIR`
    /// if set]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    data_dir: Option<PathBuf>,
}

impl KeepArgs {
    pub(crate) fn data_dir(&self) -> Option<PathBuf> {
        self.data_dir.clone().or_else(crate::environment::data_dir)
    }
}

#[derive(Debug, Args)]
pub(crate) struct LeaveArgs {
    /// The keeper's data directory.
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    data_dir: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// Join using a stopped keeper's data directory, and erase the copy in that directory too.
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    data_dir: Option<PathBuf>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

/// Ends a command that has a task to finish when it is interrupted.
pub(crate) async fn fail_on_signal() -> Result<(), Failure> {
    interrupted().await;
    Err(Failure::interrupted())
}

/// Ends a command that only prints, when `signal` resolves or nobody reads its output.
pub(crate) async fn or_unread(
    signal: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    tokio::select! {
        outcome = signal => outcome,
        () = output::reader_left() => Ok(()),
    }
}

/// Ends a command that runs until it is interrupted.
pub(crate) async fn succeed_on_signal() -> Result<(), Failure> {
    interrupted().await;
    Ok(())
}

/// Awaits `stop`, but leaves stopping to the command itself once `has_begun` is set.
pub(crate) async fn until<T>(has_begun: &Cell<bool>, stop: impl Future<Output = T>) -> T {
    let outcome = stop.await;
    if has_begun.get() {
        std::future::pending::<()>().await;
    }
    outcome
}

/// Resolves when the collection has been unavailable for `--timeout`.
pub(crate) async fn unavailable(collection: &impl Collection, timeout: &TimeoutArgs) -> Failure {
    loop {
        collection.when().offline().await;
        if let Err(failure) =
            online(collection, timeout, "a majority of them must be running").await
        {
            return failure;
        }
    }
}

/// Hosts the collection, and prints a message whenever it goes online or offline. An operator who
/// replaces keepers one at a time can wait for it before replacing the next one.
pub(crate) async fn keep<C: Collection>(
    args: &CollectionArgs<C>,
    types: &TypeArgs,
    keep: &KeepArgs,
) -> Result<(), Failure> {
    /// Shorter outages are not reported, because every planned change of leader causes one.
    const GRACE: Duration = Duration::from_secs(1);
    let directory = keep.data_dir();
    let node = Node::start(args, types, Role::Keeper(directory.as_deref())).await?;
    if C::KIND == Kind::Lock
        && directory.is_none()
        && !node.has_role()
        && node.reaches_other_machines()?
    {
        node.network.close().await;
        return Err(Failure::usage(
            "across machines, a lock's keeper needs --data-dir, because one that forgot the lock could give it a second holder. \
             For this machine alone, pass --preset local",
        ));
    }
    let may_fork = args.min_voters.is_none() && args.role.role()?.is_none();
    if C::KIND == Kind::Queue && may_fork && node.reaches_other_machines()? {
        say!(
            "keepers that start apart can both hand out a job; with three keepers, --role keeper:3 \
             prevents that, and keeps existing data"
        );
    }
    node.run(succeed_on_signal(), async |collection: &C, _| {
        let when = collection.when();
        let noun = C::NOUN;
        loop {
            say!("the {noun} can be used");
            when.offline().await;
            while tokio::time::timeout(GRACE, when.online()).await.is_ok() {
                when.offline().await;
            }
            say!("the {noun} cannot be used: no majority of its keepers is reachable");
            when.online().await;
        }
    })
    .await
}

/// Retires a stopped keeper. It waits for the others first, or it could erase the only copy.
pub(crate) async fn leave<C: Collection>(
    args: &CollectionArgs<C>,
    types: &TypeArgs,
    leave: &LeaveArgs,
) -> Result<(), Failure> {
    let node = Node::start(args, types, Role::Retiring(&leave.data_dir)).await?;
    let min_voters = node.stored_min_voters();
    node.run(fail_on_signal(), async |collection: &C, _| {
        let voters = collection.status().voters().count();
        collection.leave().await?;
        if voters > 1 {
            warn_below_min_voters(voters - 1, min_voters);
        }
        Ok(())
    })
    .await
}

/// Asks for confirmation, and then calls `erase`.
pub(crate) async fn delete<C: Collection>(
    args: &CollectionArgs<C>,
    types: &TypeArgs,
    delete: &DeleteArgs,
    erase: impl AsyncFnOnce(&C) -> Result<(), ManageError>,
) -> Result<(), Failure> {
    if !delete.yes {
        unless_interrupted(confirm(&format!("delete all entries of {:?}", args.name))).await?;
    }
    let directory = delete.data_dir.as_deref();
    let node = Node::start(args, types, directory.map_or(Role::Client, Role::Retiring)).await?;
    node.run(fail_on_signal(), async |collection: &C, _| {
        Ok(erase(collection).await?)
    })
    .await
}
