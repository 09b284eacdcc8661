//! [`Fingerprint`]: a deployment's ids, and the digests that explain a mismatch.

use {
    super::{
        canonical::{Canonical, hash},
        configuration::{Configuration, Encoded, Fields, Instance},
        surface::Item,
    },
    mosaik_peers::util::{impl_debug, prefix},
    mosaik_primitives::{Digest, UniqueId},
    serde::{Deserialize, Serialize},
};

/// Identifies one configuration of one instance of a service.
pub type DeploymentId = UniqueId;

/// What all versions of an instance have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Intent {
    pub(super) service: String,
    pub(super) name: String,
    pub(super) operator: Option<[u8; 32]>,
}

impl Intent {
    pub(super) fn id(&self) -> UniqueId {
        hash("intent", &(&self.service, &self.name, self.operator))
    }
}

/// A short hash of one input of the id. It is used only to explain a mismatch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FieldDigest {
    pub(super) name: String,
    /// Covers the field's number but not its name, so that renaming a field changes nothing.
    pub(super) digest: [u8; 8],
}

/// The identity of a deployment, computed from its configuration and its surface.
#[derive(Clone, PartialEq, Eq)]
pub struct Fingerprint {
    pub(super) intent: Intent,
    instance_id: UniqueId,
    id: DeploymentId,
    epoch: u32,
    /// The schema, the epoch and the fields of the configuration.
    pub(super) fields: Vec<FieldDigest>,
    /// The kind of each item of the surface.
    pub(super) items: Vec<FieldDigest>,
    /// The `users` and `operators` rule of each item.
    pub(super) rules: Vec<FieldDigest>,
}

impl Fingerprint {
    pub(super) fn new(
        service: &str,
        schema: u32,
        config: &impl Configuration,
        surface: &[Item],
    ) -> Self {
        let mut described = Fields::default();
        config.describe(&mut described);
        let instance: &Instance = (described.instance.as_ref())
            .expect("`deployment!` checks that the configuration has an instance");
        let epoch = instance.epoch();
        let intent = Intent {
            service: service.to_owned(),
            name: instance.name().to_owned(),
            operator: instance.operator(),
        };
        let instance_id = intent.id();
        let digest = |name: String, value: &dyn Canonical| {
            let digest = prefix(&hash("field", &(instance_id, value)));
            FieldDigest { name, digest }
        };

        let mut fields = vec![
            digest("schema".to_owned(), &("schema", schema)),
            digest("epoch".to_owned(), &("epoch", epoch)),
        ];
        for (part, encoded) in [
            ("content", &described.content),
            ("access", &described.access),
        ] {
            for (path, (name, value)) in encoded {
                fields.push(digest(name.clone(), &(part, path, value)));
            }
        }
        let (mut items, mut rules, mut gated) = (Vec::new(), Vec::new(), Vec::new());
        for item in surface {
            let (name, kind) = (item.name, item.kind as u8);
            let (users, operators) = (item.users.signatures(), item.operators.signatures());
            items.push(digest(format!("{name}()"), &("item", name, kind)));
            for (role, rule) in [("users", &users), ("operators", &operators)] {
                rules.push(digest(format!("{name}().{role}"), &(role, name, rule)));
            }
            gated.push((name, kind, users, operators));
        }
        gated.sort();

        let content = hash("content", &(schema, epoch, values(&described.content)));
        let access = hash("access", &(values(&described.access), gated));
        Self {
            intent,
            instance_id,
            id: Digest::from_parts(&[instance_id, content, access]),
            epoch,
            fields,
            items,
            rules,
        }
    }

    /// Returns the deployment's id.
    pub const fn id(&self) -> DeploymentId {
        self.id
    }

    /// Returns the id that all versions of the instance share.
    pub const fn instance_id(&self) -> UniqueId {
        self.instance_id
    }

    /// Returns the service's name.
    pub fn service(&self) -> &str {
        &self.intent.service
    }

    /// Returns the instance's name.
    pub fn name(&self) -> &str {
        &self.intent.name
    }

    /// Returns `service/name`, as grants, logs and metrics name the instance.
    pub(super) fn path(&self) -> String {
        format!("{}/{}", self.service(), self.name())
    }

    /// Returns the public key that signs the instance's successors.
    pub const fn operator(&self) -> Option<[u8; 32]> {
        self.intent.operator
    }

    /// Returns the deployment's epoch.
    pub const fn epoch(&self) -> u32 {
        self.epoch
    }
}

fn values(fields: &Encoded) -> Vec<(&Vec<u16>, &Vec<u8>)> {
    let fields = fields.iter();
    fields.map(|(path, (_, value))| (path, value)).collect()
}

impl_debug! { Fingerprint { service: .service(), name: .name(), epoch, id, .. } }
