//! `mosaik key`: creates the key that opens a network to other machines and users.

use {
    crate::{
        failure::Failure,
        files::{create_secret_file, in_file},
        session::say,
    },
    clap::{Subcommand, ValueHint},
    mosaik::network::{
        environment::{NETWORK_KEY_FILE, anchored},
        keys,
    },
    std::path::{Path, PathBuf},
};

pub(crate) const HELP: &str = "\
Without a key, a network admits only your processes on this machine. With one, it admits whoever holds the key:
  mosaik key create shop.key
  export MOSAIK_NETWORK_KEY_FILE=$PWD/shop.key
Copy the file to the other machines, and set the variable there too. Programs and this tool read it.

A file may hold several keys, one on each line, and running nodes reread it. To replace a key without downtime, add the
new key to every copy of the file, and then remove the old key from every copy.";

#[derive(Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// Write a new key to a file that does not exist yet. On Unix, only you can read it.
    #[command(after_help = HELP)]
    Create {
        /// The file to create.
        #[arg(value_name = "FILE", value_hint = ValueHint::FilePath)]
        file: PathBuf,
    },
}

pub(crate) fn run(KeyCommand::Create { file }: &KeyCommand) -> Result<(), Failure> {
    if file.as_os_str() == "-" {
        return Err(Failure::usage(
            "a key is written only to a file; give its name, such as shop.key",
        ));
    }
    // Creating the file refuses this too, but without advice.
    if file.symlink_metadata().is_ok() {
        return Err(in_file(
            file,
            "the file exists and was not changed; to replace a key, see `mosaik key --help`",
        ));
    }
    create_secret_file(file, &keys::generate())?;
    say!(
        "created {}. Copy it to each machine of the network, keep it private, and run this there and here:\n  {}",
        file.display(),
        assignment(&anchored(file))
    );
    Ok(())
}

/// Returns the command that names `file` in the environment, for a POSIX shell or for PowerShell.
fn assignment(file: &Path) -> String {
    let path = file.to_string_lossy();
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-".contains(letter);
    if cfg!(windows) {
        format!("$env:{NETWORK_KEY_FILE} = '{}'", path.replace('\'', "''"))
    } else if path.chars().all(is_plain) {
        format!("export {NETWORK_KEY_FILE}={path}")
    } else {
        format!(
            "export {NETWORK_KEY_FILE}='{}'",
            path.replace('\'', r"'\''")
        )
    }
}
