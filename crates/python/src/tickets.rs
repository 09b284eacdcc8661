//! JSON Web Tokens. Validators are the tool's rules, so that both give the same ids.

use {
    crate::{
        failure::{Failure, Result},
        node::parse,
        operation::Seconds,
    },
    mosaik::{
        network::environment::{bare_token, check_private, shown_path},
        tickets::{ChronoDuration, Jwt, JwtTicketBuilder, SigningKey, Ticket, Unproven},
    },
    mosaik_cli::Rule,
    pyo3::prelude::*,
    std::{
        fs::File,
        path::{Path, PathBuf},
    },
};

#[pyclass(frozen, from_py_object)]
#[derive(Clone)]
pub(crate) struct Validator(Rule);

#[pymethods]
impl Validator {
    #[new]
    fn new(settings: Vec<(String, Option<String>)>) -> Result<Self> {
        Rule::new(&settings).map(Self).map_err(Failure::invalid)
    }
}

/// Adds validators to a builder. Call this inside the runtime, where a task reloads their files.
pub(crate) fn require<B>(builder: B, validators: &[Validator], add: impl Fn(B, Jwt) -> B) -> B {
    validators
        .iter()
        .map(|it| it.0.validator())
        .fold(builder, add)
}

pub(crate) fn ticket(token: &str) -> Result<Ticket> {
    let token = bare_token(token);
    Unproven::read(token.as_bytes())
        .map_err(|why| Failure::invalid(format_args!("malformed ticket: {why}")))?;
    Ok(Ticket::new(Jwt::CLASS, token.into()))
}

/// Parses a small text file that other users must not be able to read.
pub(crate) fn read_secret_file<T, E: ToString>(
    path: &Path,
    parse: impl Fn(&str) -> core::result::Result<T, E>,
) -> Result<T> {
    let read = || File::open(path).and_then(|file| mosaik_toolkit::files::read_text(file, 1));
    let parsed = check_private(path)
        .and_then(|()| read().map_err(|why| why.to_string()))
        .and_then(|text| parse(&text).map_err(|why| why.to_string()));
    parsed.map_err(|why| Failure::invalid(format_args!("{}: {why}", shown_path(path))))
}

/// Signs a ticket. `claims` is a JSON object.
#[pyfunction]
pub(crate) fn issue_ticket(
    key_file: PathBuf,
    peer: &str,
    lifetime: Seconds,
    claims: &str,
) -> Result<String> {
    let claims: serde_json::Map<_, _> = serde_json::from_str(claims).map_err(Failure::invalid)?;
    let builder = JwtTicketBuilder::new(read_secret_file(&key_file, SigningKey::from_text)?)
        .expires_in(ChronoDuration::from_std(lifetime.0).map_err(Failure::invalid)?);
    let builder = claims
        .into_iter()
        .fold(builder, |builder, (name, value)| builder.claim(name, value));
    Ok(String::from_utf8_lossy(builder.build(&parse("peer id", peer)?).data()).into_owned())
}
