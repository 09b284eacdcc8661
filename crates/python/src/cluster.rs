//! [`Cluster`]: lists and erases the servers' objects. Results are JSON.

use {
    crate::{
        failure::Result,
        node::{Node, json},
        operation::{Operation, Seconds},
        runtime::Owned,
    },
    mosaik::keepers::{self, Object, Selection},
    pyo3::prelude::*,
    std::sync::Arc,
};

#[pyclass(frozen)]
pub(crate) struct Cluster {
    node: Node,
    servers: Arc<Owned<keepers::Cluster>>,
}

fn described(object: &Object) -> serde_json::Value {
    serde_json::json!({
        "name": object.name,
        "kind": object.kind,
        "id": object.id.to_string(),
        "type_name": object.type_name,
        "value_type": object.value_type,
        "entries": object.entries,
        "bytes": object.bytes,
        "rules": object.rules,
        "last_used_ms": object.last_used_ms,
        "state": object.state.to_string(),
    })
}

fn selection(name: Option<&str>, kind: Option<&str>) -> Selection {
    let named = name.map_or_else(Selection::all, Selection::from);
    kind.into_iter().fold(named, Selection::with_kind)
}

#[pymethods]
impl Cluster {
    #[new]
    fn new(node: &Node, secret: Option<String>, timeout: Seconds) -> Result<Self> {
        node.with(|network| {
            let mut servers = keepers::Cluster::new(network).with_timeout(timeout.0);
            if let Some(secret) = secret.as_deref() {
                servers = servers.with_secret(secret);
            }
            Ok(Self {
                node: node.clone(),
                servers: Arc::new(Owned::new(servers)),
            })
        })
    }

    fn objects(&self, name: Option<String>, kind: Option<String>) -> Operation {
        let servers = Arc::clone(&self.servers);
        let chosen = selection(name.as_deref(), kind.as_deref());
        self.node.ask(async move {
            let objects = servers.list(chosen).await?.objects;
            json(&objects.iter().map(described).collect::<Vec<_>>())
        })
    }

    fn remove(&self, name: &str, kind: Option<String>, id: Option<String>) -> Operation {
        let servers = Arc::clone(&self.servers);
        let chosen = selection(Some(name), kind.as_deref());
        let chosen = id.as_deref().into_iter().fold(chosen, Selection::with_id);
        self.node
            .write(async move { json(&keepers::Cluster::drop(&servers, chosen).await?) })
    }

    fn purge(&self) -> Operation {
        let servers = Arc::clone(&self.servers);
        self.node
            .write(async move { json(&servers.purge().await?) })
    }
}
