//! The one reader of the environment variables that hold settings.
//!
//! `docker run --env-file`, systemd and Windows' `set` keep line ends, spaces and quotes as part of
//! a value. This module only reads; each setting's parser refuses what remains invalid.

use std::{env, path::PathBuf};

/// Replaces the directories in which a user's nodes on one machine find each other.
pub const RUNTIME_DIR: &str = "MOSAIK_RUNTIME_DIR";

/// Returns a variable without the spaces and line ends around it, or `None` if it is unset or blank.
pub fn path(variable: &str) -> Option<PathBuf> {
    let value = env::var_os(variable)?;
    let path = value
        .to_str()
        .map_or_else(|| PathBuf::from(&value), |text| text.trim().into());
    (!path.as_os_str().is_empty()).then_some(path)
}

/// Like [`path`], as text.
pub fn text(variable: &str) -> Option<String> {
    Some(path(variable)?.to_string_lossy().into_owned())
}

/// Like [`text`], but also strips quotes. Used for the sources of vendors' certificates.
pub fn unquoted(variable: &str) -> Option<String> {
    let value = text(variable)?.trim_matches(['"', '\'']).to_owned();
    (!value.is_empty()).then_some(value)
}

/// Returns whether a variable is set, even if it is blank. A blank key or rule must be refused, not ignored.
pub fn is_set(variable: &str) -> bool {
    env::var_os(variable).is_some()
}
