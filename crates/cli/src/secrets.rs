//! Keeps a secret that was given in place of a path out of error messages, which often end up in shared logs.

use {
    crate::failure::Failure,
    clap::{ArgMatches, error::ErrorKind},
    mosaik::network::environment::{has_secret_label, shown_path},
    std::path::PathBuf,
};

/// A PEM key starts with hyphens, so clap quotes it as an unknown option.
pub(crate) fn hide_in_usage(error: clap::Error) -> clap::Error {
    if error.use_stderr() && has_secret_label(&error.to_string()) {
        let why = "expected a file's path, but an argument looks like its secret content\n";
        return clap::Error::raw(ErrorKind::InvalidValue, why);
    }
    error
}

/// Covers every option that takes a path, whichever crate has opened the file.
pub(crate) fn hide_in_failure(mut failure: Failure, matches: &ArgMatches) -> Failure {
    for id in matches.ids() {
        if let Ok(Some(paths)) = matches.try_get_many::<PathBuf>(id.as_str()) {
            for path in paths {
                failure = failure.replacing(&path.to_string_lossy(), &shown_path(path));
            }
        }
    }
    match matches.subcommand() {
        Some((_, inner)) => hide_in_failure(failure, inner),
        None => failure,
    }
}
