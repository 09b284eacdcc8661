//! The arguments of `mosaik group`.

use {
    crate::names,
    clap::{Args, Subcommand, ValueHint},
    mosaik::Digest,
    std::path::PathBuf,
};

pub(crate) const HELP: &str = "\
Every map, lock and other collection is a group. A group needs a majority of its voters.

  a voter is gone for good, a majority is left    mosaik group remove-member GROUP MEMBER
  a majority is gone for good                     mosaik group recover GROUP
  all data is lost, or you want an earlier state  mosaik group restore FROM DIR

`status`, `recover` and `remove-member` find the nodes that you run on this machine, with or without a
data directory. Name a data directory to address that node only.";

#[derive(Debug, Subcommand)]
pub(crate) enum GroupCommand {
    /// Show a node's groups: their leaders, unresponsive members and fault tolerance.
    #[command(after_help = STATUS_HELP)]
    Status(StatusArgs),
    /// Copy the data of a node, which may be running, into a new directory.
    #[command(after_help = BACKUP_HELP)]
    Backup(BackupArgs),
    /// Check every record and item of a backup, without restoring it.
    #[command(after_help = VERIFY_HELP)]
    Verify(VerifyArgs),
    /// Make a new data directory from a backup.
    #[command(after_help = RESTORE_HELP)]
    Restore(RestoreArgs),
    /// Recover a group from one surviving member after permanently losing a majority of its voters.
    #[command(after_help = RECOVER_HELP, override_usage = "mosaik group recover [OPTIONS] [DIR] <GROUP>")]
    Recover(RecoverArgs),
    /// Remove a member that is gone for good, so that it no longer counts towards majorities.
    #[command(after_help = REMOVE_HELP, override_usage = "mosaik group remove-member [OPTIONS] [DIR] <GROUP> <MEMBER>")]
    RemoveMember(RemoveArgs),
}

const STATUS_HELP: &str = "\
Without DIR, shows every node that you run on this machine and that has joined a group. A stalled
group is shown with its missing voters and the command that helps.

DIR is the directory that the program gives to `with_data_dir`. If no program uses it, the command
shows what is stored there. Only root and the node's user can query a running node.";

const BACKUP_HELP: &str = "\
Unless the command warns, the backup has everything that its groups had acknowledged when the command
started. Groups continue to work meanwhile. A backup that fails is removed. A running node becomes the
leader of its groups first, which makes the backup one cut through all of them.

A backup is for the loss of a majority of a group, or of all its data. A single member that lost its
data needs none: started with an empty directory, it gets everything from the others.

The backup also contains the node's identity, unless the program sets the key itself. A node that is
started from the backup is the same node to all others, so keep the backup as secret as the data
directory, and never run the node twice.";

const VERIFY_HELP: &str = "\
Exits with 1 if anything is damaged or missing. Warns, as `backup` did, if the backup is intact but its
node may have lagged behind the others. Backups of earlier releases can be checked too.";

const RESTORE_HELP: &str = "\
Then start the program with the new directory. The node must not run anywhere else. To return a group
to its backups, stop all of its voters, restore each, and start them: the group continues from the
most recent backup.

A restored state is never merged with later writes. Readers and watchers reset to it. Members without
a leader follow it too, and first save their data under `set-aside/` in their data directory. If both
the restored and the original group have a leader, they stay apart and say so.";

const RECOVER_HELP: &str = "\
GROUP is the group's name, or its id as `mosaik group status` or a log shows it; the first digits are enough.

Commands that only the lost voters had stored are lost. First try to get enough of the voters back.
Otherwise run this once, on one machine. Members that come back later join the continued group. If they
have commands that it lacks, the two sides merge, and their values may replace later writes.

Without DIR or --node, the command chooses a voting writer on this machine, preferably one with a data
directory. That may be a new one which is still waiting to join: it continues from the best copy that
it can reach, including a reader's. Keep the remaining members running.

The command fails, and changes nothing, while a majority of the voters answers.";

const REMOVE_HELP: &str = "\
GROUP and MEMBER are ids as `mosaik group status` shows them; the first digits are enough.
GROUP may also be a name.

Stop the member first. The group needs a majority to remove it; without one, see `mosaik group
recover`. Removal is not a ban: a member that starts again rejoins.";

/// Filters for the nodes on this machine.
#[derive(Debug, Args)]
pub(crate) struct NodeArgs {
    /// Only nodes in this network: its name, or the beginning of its id.
    #[arg(short, long, value_name = "NAME", value_parser = names::parse)]
    pub(crate) network: Option<String>,
    /// Only the node whose id has this prefix.
    #[arg(long, value_name = "ID", value_parser = parse_id)]
    pub(crate) node: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// The node's data directory.
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub(crate) directory: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) nodes: NodeArgs,
    /// Print one line of JSON for each node.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// The node's data directory.
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub(crate) directory: PathBuf,
    /// The backup directory, which must be empty or not exist yet.
    #[arg(value_hint = ValueHint::DirPath)]
    pub(crate) to: PathBuf,
    /// Keep the backup of a stopped server even if items of its topics are missing.
    #[arg(long)]
    pub(crate) allow_missing_items: bool,
}

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// The backup directory.
    #[arg(value_hint = ValueHint::DirPath)]
    pub(crate) backup: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The backup directory to restore from.
    #[arg(value_hint = ValueHint::DirPath)]
    pub(crate) from: PathBuf,
    /// The new data directory, which must be empty or not exist yet.
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub(crate) directory: PathBuf,
    /// The other voters are gone for good: once started, the node recovers all of its groups alone. Use this
    /// for one node only.
    #[arg(long)]
    pub(crate) recover: bool,
    /// Restore even if items of topics are missing. The server fetches them from the others; if none has them, see
    /// `mosaik topic accept-loss`.
    #[arg(long)]
    pub(crate) allow_missing_items: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The group's id, optionally preceded by the data directory of a running member to recover
    /// from.
    #[arg(value_name = "GROUP", required = true, value_hint = ValueHint::DirPath)]
    pub(crate) operands: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) nodes: NodeArgs,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// The group's id and the member's id, optionally preceded by a running member's data
    /// directory.
    #[arg(value_name = "ID", required = true, value_hint = ValueHint::DirPath)]
    pub(crate) operands: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) nodes: NodeArgs,
}

pub(crate) fn parse_id(text: &str) -> Result<String, &'static str> {
    let text = text.trim().to_ascii_lowercase();
    let is_hex = text.chars().all(|letter| letter.is_ascii_hexdigit());
    if text.len() < 4 || text.len() > 64 || !is_hex {
        return Err("expected 4 to 64 hex digits of an id");
    }
    Ok(text)
}

/// Returns whether `text` is the first digits of `id`.
pub(crate) fn abbreviates(text: &str, id: Digest) -> bool {
    parse_id(text).is_ok_and(|prefix| id.to_string().starts_with(&prefix))
}

/// Returns whether `text` is the name of the network `id`, or the first digits of that id.
pub(crate) fn names_network(text: &str, id: Digest) -> bool {
    id == Digest::from(text) || abbreviates(text, id)
}
