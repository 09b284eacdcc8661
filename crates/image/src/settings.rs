//! Reads the environment variables that override a build script's image settings.

use {
    super::{Error, cargo},
    std::{env, path::PathBuf},
};

/// Returns a variable's value unless it is unset or empty, and makes cargo rebuild when it changes.
fn variable(name: &'static str) -> Option<String> {
    cargo::watch_variable(name);
    let value = env::var(name).ok()?;
    let value = value.trim();
    (!value.is_empty()).then(|| value.to_owned())
}

pub(crate) fn text(name: &'static str, setting: &mut String) {
    if let Some(value) = variable(name) {
        *setting = value;
    }
}

pub(crate) fn option<T: From<String>>(name: &'static str, setting: &mut Option<T>) {
    if let Some(value) = variable(name) {
        *setting = Some(value.into());
    }
}

/// Reads a variable as a list separated by commas or spaces.
pub(crate) fn list(name: &'static str) -> Vec<String> {
    let value = variable(name).unwrap_or_default();
    let values = value.split([',', ' ']).filter(|one| !one.is_empty());
    values.map(str::to_owned).collect()
}

/// Reads a variable as a list of `host/path:guest/path` pairs.
pub(crate) fn files(name: &'static str) -> Result<Vec<(PathBuf, String)>, Error> {
    let values = list(name).into_iter();
    let files = values.map(|value| match value.rsplit_once(':') {
        Some((from, to)) if !from.is_empty() && !to.is_empty() => Ok((from.into(), to.into())),
        _ => Err(Error::Setting {
            name,
            value,
            expected: "a list of files and their paths in the guest: file:/etc/name,…",
        }),
    });
    files.collect()
}

pub(crate) fn is_on(name: &'static str) -> bool {
    let value = variable(name).unwrap_or_default().to_ascii_lowercase();
    !["", "0", "false", "no", "off"].contains(&value.as_str())
}
