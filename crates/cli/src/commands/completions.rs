//! `mosaik completions`: generates shell completion scripts.

use {
    crate::{commands::Cli, failure::Failure, program::name},
    clap::Args,
    std::io::{self, Write},
};

pub(crate) const HELP: &str = "\
  bash  mosaik completions bash > ~/.local/share/bash-completion/completions/mosaik
  zsh   mosaik completions zsh > ~/.zfunc/_mosaik    (a directory of your $fpath)
  fish  mosaik completions fish > ~/.config/fish/completions/mosaik.fish";

#[derive(Debug, Args)]
pub(crate) struct CompletionsArgs {
    /// The shell to generate completions for.
    pub(crate) shell: clap_complete::Shell,
}

/// Writes the completion script to standard output.
pub(crate) fn run(args: &CompletionsArgs) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::definition(), name::get(), &mut script);
    Ok(io::stdout().write_all(&script)?)
}
