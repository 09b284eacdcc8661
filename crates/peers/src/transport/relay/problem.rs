//! [`Problem`]: why a node cannot use a relay, and the remedy.
//!
//! iroh reports errors only for its home relay, and never selects a relay that fails its probes. A
//! node that has no relay therefore repeats the steps of a connection itself to see which one fails.

use {
    super::{health::HealthChecker, known::Relay},
    crate::{transport::proxy::ProxyError, util::Backoff},
    core::{fmt, time::Duration},
    futures::future::join_all,
    iroh::RelayUrl,
    rustls::CertificateError,
    std::io,
    tokio::time::{sleep, timeout},
};

/// Initial and maximum interval between examinations. The first leaves iroh time to connect.
const INTERVAL_MIN: Duration = Duration::from_secs(2);
const INTERVAL_MAX: Duration = Duration::from_mins(1);
const TLS_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    NoAddress,
    NoConnections,
    Proxy(String),
    Tls(String),
    /// The relay denies this node access, for this reason.
    Refused(String),
}

impl Problem {
    pub(super) fn refused(relay: &RelayUrl, why: &str) -> Self {
        // A node signs the URL that it dials, and the relay verifies it against its own.
        if why == "signature invalid" {
            return Self::Refused(format!(
                "{why}. The relay probably knows itself by another URL; use that one, or start the \
                 relay with --url {relay}"
            ));
        }
        Self::Refused(why.to_owned())
    }

    pub(super) fn of_dial(error: &io::Error) -> Self {
        match error
            .get_ref()
            .and_then(|source| source.downcast_ref::<ProxyError>())
        {
            Some(error) => Self::Proxy(error.to_string()),
            None if error.kind() == io::ErrorKind::NotFound => Self::NoAddress,
            None => Self::NoConnections,
        }
    }

    fn of_handshake(error: &io::Error) -> Self {
        Self::Tls(
            match error.get_ref().and_then(|source| source.downcast_ref()) {
                Some(rustls::Error::InvalidCertificate(error)) => certificate_fault(error),
                Some(rustls::Error::InvalidMessage(_)) => {
                    "it does not speak TLS; if it has no certificate, use http:// in its URL"
                        .to_owned()
                }
                _ => format!("the TLS handshake fails: {error}"),
            },
        )
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoAddress => f.write_str("its name cannot be resolved"),
            Self::NoConnections => f.write_str("it accepts no connections"),
            Self::Proxy(why) | Self::Tls(why) => f.write_str(why),
            Self::Refused(why) => write!(f, "it refuses this node: {why}"),
        }
    }
}

fn certificate_fault(error: &CertificateError) -> String {
    use CertificateError as E;
    let fault = match error {
        E::UnknownIssuer | E::BadSignature => {
            "is not signed by a trusted authority. If it is from a private one, or from a proxy \
             that inspects TLS, give that authority's certificate with --relay-ca FILE or \
             MOSAIK_RELAY_CA (in a program: with_relay_certificates)"
        }
        E::NotValidForName | E::NotValidForNameContext { .. } => {
            "is not valid for the host in this URL; use a name that the certificate lists"
        }
        E::Expired | E::ExpiredContext { .. } => {
            "has expired; renew it, or correct this machine's clock"
        }
        E::NotValidYet | E::NotValidYetContext { .. } => {
            "is not valid yet; check this machine's clock"
        }
        // rustls has no variant for this, and `openssl req -x509` makes such certificates.
        E::Other(other) if format!("{other:?}").contains("CaUsedAsEndEntity") => {
            "is that of an authority; issue one with basicConstraints=CA:FALSE, and trust its \
             issuer with --relay-ca FILE (in a program: with_relay_certificates)"
        }
        other => return format!("its certificate is refused: {other}"),
    };
    format!("its certificate {fault}")
}

/// Periodically records the problems of all relays. Runs while the node has no relay.
pub(super) async fn examine(checker: HealthChecker) {
    let mut wait = Backoff::new(INTERVAL_MIN, INTERVAL_MAX);
    loop {
        sleep(wait.delay()).await;
        wait.double();
        let relays = checker.relays().all().iter();
        join_all(relays.map(|relay| examine_one(&checker, relay))).await;
    }
}

async fn examine_one(checker: &HealthChecker, relay: &Relay) {
    match connect(checker, &relay.url).await {
        Err(problem) => record(relay, &problem),
        // Only iroh's own connection can show whether a refusal has ended.
        Ok(()) if matches!(relay.problem(), Some(Problem::Refused(_))) => {}
        Ok(()) => drop(relay.set_problem(None)),
    }
}

async fn connect(checker: &HealthChecker, relay: &RelayUrl) -> Result<(), Problem> {
    let stream = checker.reach(relay).await;
    let stream = stream.map_err(|error| Problem::of_dial(&error))?;
    if relay.scheme() == "http" {
        return Ok(());
    }
    let secured = timeout(TLS_TIMEOUT, checker.secure(relay, stream)).await;
    let secured = secured.unwrap_or_else(|elapsed| Err(elapsed.into()));
    secured
        .map(drop)
        .map_err(|error| Problem::of_handshake(&error))
}

/// Stores a relay's problem, and logs it if it is new.
pub(super) fn record(relay: &Relay, problem: &Problem) {
    if relay.set_problem(Some(problem.clone())).as_ref() == Some(problem) {
        return;
    }
    let relay = &relay.url;
    match problem {
        // No warning, because a machine without internet access is not at fault.
        Problem::NoAddress | Problem::NoConnections => {
            info!(%relay, why = %problem, "cannot use the relay");
        }
        Problem::Proxy(why) | Problem::Tls(why) => {
            warn!(%relay, %why, "cannot use the relay");
        }
        Problem::Refused(why) => warn!(%relay, %why, "the relay refuses this node"),
    }
}
