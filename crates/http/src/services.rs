//! [`Services`]: who may answer a call. A caller can narrow the operator's choice, but not widen it.

use {
    crate::{
        caller::Context,
        problem::{Kind, Problem},
        request::Request,
        routes::REQUIRE_SERVICE,
    },
    mosaik::{Network, credentials::Holder, discovery::PeerEntry, gateway::check_service},
    std::collections::BTreeSet,
};

const MAX_NAMES: usize = 16;

pub(crate) enum Services {
    Any,
    Only(BTreeSet<String>),
}

fn parse(list: &str) -> Result<BTreeSet<String>, String> {
    if list.split(',').count() > MAX_NAMES {
        return Err(format!("expected at most {MAX_NAMES} names"));
    }
    let names = list.split(',').map(|name| name.trim().to_ascii_lowercase());
    names
        .map(|name| check_service(&name).map(|()| name))
        .collect()
}

impl Services {
    pub(crate) fn of_gateway(context: &Context) -> Self {
        match &context.shared.config.services[..] {
            [] => Self::Any,
            names => Self::Only(names.iter().cloned().collect()),
        }
    }

    pub(crate) fn of_request(request: &Request) -> Result<Self, Problem> {
        let admitted = Self::of_gateway(&request.context);
        let Some(list) = request.params.get(&REQUIRE_SERVICE) else {
            return Ok(admitted);
        };
        let mut names = parse(list).map_err(|why| {
            Kind::Malformed.because(format_args!("{}: {why}", REQUIRE_SERVICE.name))
        })?;
        if !request.context.shared.has_credentials {
            return Err(Kind::Denied.because(
                "the gateway has no credentials, and so cannot recognize a service; start it with --credentials",
            ));
        }
        if let Self::Only(admitted) = admitted {
            names.retain(|name| admitted.contains(name));
        }
        if names.is_empty() {
            return Err(Kind::Denied
                .because("the gateway's --require-service admits none of these services"));
        }
        Ok(Self::Only(names))
    }

    /// Returns `None` if any node may answer.
    pub(crate) fn names(&self) -> Option<Vec<&str>> {
        match self {
            Self::Any => None,
            Self::Only(names) => Some(names.iter().map(String::as_str).collect()),
        }
    }

    pub(crate) fn admit(&self, network: &Network, peer: &PeerEntry) -> bool {
        match self {
            Self::Any => true,
            Self::Only(names) => {
                matches!(network.holder_of(peer), Some(Holder::Service(name)) if names.contains(&name))
            }
        }
    }
}
