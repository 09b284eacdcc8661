//! `mosaik group backup`, `verify` and `restore`, which all check the backup in the same way.

use {
    super::args::{BackupArgs, RestoreArgs},
    crate::{
        failure::Failure,
        io::units,
        session::{is_interrupted, meanwhile, say, warn},
        terminal::text::safe,
    },
    mosaik::{
        keepers::verify_backup,
        network::control::{self, BackUp, Verified},
    },
    std::{fs, io, path::Path},
};

const MAX_LISTED: usize = 20;

fn warn_of(heading: &str, findings: &[String]) {
    if !findings.is_empty() {
        warn(format_args!("warning: {heading}:"));
    }
    for finding in findings.iter().take(MAX_LISTED) {
        warn(format_args!("  {}", safe(finding)));
    }
    if let more @ 1.. = findings.len().saturating_sub(MAX_LISTED) {
        warn(format_args!("  and {more} more"));
    }
}

/// Fails with `refusal`, if there is one, when items are missing.
async fn check(backup: &Path, refusal: Option<&str>) -> Result<Verified, Failure> {
    let path = backup.to_owned();
    let reading = tokio::task::spawn_blocking(move || verify_backup(&path, &|| !is_interrupted()));
    let verified = meanwhile(reading, "verifying")
        .await
        .map_err(io::Error::other)?;
    if verified.is_err() && control::status(backup).await.is_ok_and(|it| it.running) {
        return Err(Failure::new(format!(
            "{} is the directory of a running node; make a backup of it first",
            backup.display()
        )));
    }
    let verified = verified?;
    warn_of("these items are missing or damaged", &verified.missing);
    match refusal.filter(|_| !verified.missing.is_empty()) {
        Some(advice) => Err(Failure::new(format!("the backup is incomplete. {advice}"))),
        None => Ok(verified),
    }
}

/// Removes a backup that this command has just written into an empty directory.
fn discard(backup: &Path, is_new: bool) -> io::Result<()> {
    for entry in fs::read_dir(backup)? {
        match entry?.path() {
            path if path.ends_with("lost+found") => {}
            path if path.is_dir() => fs::remove_dir_all(path)?,
            path => fs::remove_file(path)?,
        }
    }
    if is_new {
        fs::remove_dir(backup)
    } else {
        Ok(())
    }
}

pub(super) async fn back_up(args: &BackupArgs) -> Result<(), Failure> {
    let is_new = !args.to.exists();
    let writing = control::back_up(&args.directory, &args.to, || !is_interrupted());
    let copied = meanwhile(writing, "copying").await?;
    let advice = "Back up another server, or let this one fetch the items; see `mosaik inspect`";
    let checked = check(&args.to, (!args.allow_missing_items).then_some(advice)).await;
    if checked.is_err()
        && let Err(error) = discard(&args.to, is_new)
    {
        warn(format_args!("cannot remove {}: {error}", args.to.display()));
    }
    let verified = checked?;
    report_copied(&copied, "backed up", &args.to);
    report_cut(&verified, &args.to)
}

const SALVAGE: &str = "Use another backup, or restore the rest with --allow-missing-items";

pub(super) async fn verify(backup: &Path) -> Result<(), Failure> {
    let verified = check(backup, Some(SALVAGE)).await?;
    say!(
        "{} is intact, with {}",
        backup.display(),
        units::counted(verified.groups, "group")
    );
    report_cut(&verified, backup)
}

fn report_cut(verified: &Verified, backup: &Path) -> Result<(), Failure> {
    match control::outside_the_cut(backup)? {
        _ if verified.groups < 2 => {}
        None => say!(
            "the node was stopped or ran an earlier release, so the groups in the backup may be from different moments"
        ),
        Some(_) if verified.doubts.is_empty() && verified.absent.is_empty() => {
            say!("the backup is one cut through all groups");
        }
        Some(_) => {}
    }
    let heading =
        "these groups may be from another moment than the others, and lack acknowledged writes";
    warn_of(heading, &verified.doubts);
    // All are listed, because no other command can tell what a backup lacks.
    if !verified.absent.is_empty() {
        warn(format_args!(
            "warning: the backup lacks {}, which only other servers hold. For a whole backup, back up a running server while those run too:",
            units::counted(verified.absent.len(), "object")
        ));
    }
    for object in &verified.absent {
        warn(format_args!("  {}", safe(object)));
    }
    Ok(())
}

pub(super) async fn restore(args: &RestoreArgs) -> Result<(), Failure> {
    let verified = check(&args.from, (!args.allow_missing_items).then_some(SALVAGE)).await?;
    let writing = control::restore(&args.from, &args.directory, || !is_interrupted());
    let copied = meanwhile(writing, "copying").await?;
    report_copied(&copied, "restored", &args.directory);
    report_cut(&verified, &args.from)?;
    say!(
        "if servers continue from this backup, later grants and revocations are rolled back; check `mosaik grants`"
    );
    if args.recover {
        control::order_recovery(&args.directory)?;
        say!(
            "start the program with this directory. It recovers all of its groups alone; then start the other nodes with empty directories"
        );
        return Ok(());
    }
    say!(
        "start the program with this directory, and make sure that the node runs nowhere else. Its \
         members count as new ones and vote once they are up to date; if all members of a group are \
         restored, it continues from the most recent backup"
    );
    Ok(())
}

fn report_copied(copied: &BackUp, what: &str, to: &Path) {
    let BackUp { groups, bytes, .. } = *copied;
    say!(
        "{what} {groups} group{} ({}) to {}",
        if groups == 1 { "" } else { "s" },
        units::bytes(bytes as f64),
        to.display()
    );
    if !copied.identity {
        say!(
            "the directory has no identity: the program has to set the node's key, as it did before"
        );
    }
}
