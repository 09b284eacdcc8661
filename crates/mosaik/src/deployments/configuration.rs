//! [`Configuration`] and the two kinds of field that mosaik interprets: [`Instance`] and
//! [`Access`].

use {
    super::canonical::{Canonical, encoded},
    core::fmt,
    mosaik_peers::{
        credentials::{Owner, Services},
        tickets::TicketValidator,
    },
    mosaik_primitives::UniqueId,
    std::{borrow::Cow, collections::BTreeMap, sync::Arc},
};

/// The settings on which all nodes of a deployment must agree. Derive it; each field needs one of
/// these attributes:
///
/// | attribute | type | meaning |
/// |---|---|---|
/// | `#[intent]` | [`Instance`] | the name; a deployment has exactly one |
/// | `#[content(N)]` | any [`Canonical`] | a setting that decides behaviour |
/// | `#[access(N)]` | [`Access`] | a rule on who is admitted |
/// | `#[nested(N)]` | a `Configuration` | its fields, reported as `outer.inner` |
/// | `#[flatten(N)]` | a `Configuration` | its fields, reported under their own names |
/// | `#[not_consensus("reason")]` | any | not part of the id |
///
/// `N` is a number that is unique in the struct. The id depends on the numbers and the values, so
/// fields can be renamed and reordered. If the `mosaik` crate has another name in your program,
/// add `#[configuration(crate = name)]` to the struct.
///
/// ```compile_fail
/// #[derive(mosaik::deployments::Configuration)]
/// struct Window {
///     slots: u32, // Neither encoded nor excluded.
/// }
/// ```
pub trait Configuration {
    /// The number of `#[intent]` fields, including nested ones.
    #[doc(hidden)]
    const INSTANCES: usize;

    /// Adds each field that is part of the id to `fields`.
    #[doc(hidden)]
    fn describe(&self, fields: &mut Fields);
}

/// Names one instance of a service, and one version of that instance.
///
/// The service, the name and the operator's key make up the *instance id*, which all versions
/// share. The epoch counts the versions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Instance {
    name: Cow<'static, str>,
    operator: Option<[u8; 32]>,
    epoch: u32,
}

impl Instance {
    /// Creates an instance without an operator, at epoch 0.
    pub const fn new(name: &'static str) -> Self {
        Self {
            name: Cow::Borrowed(name),
            operator: None,
            epoch: 0,
        }
    }

    /// Like [`Instance::new`], for a name that is known only at run time.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            name: Cow::Owned(name.into()),
            operator: None,
            epoch: 0,
        }
    }

    /// Sets the Ed25519 public key that signs [successors](super::Successor). An instance without
    /// one cannot have a successor. The key does not restrict who serves, so every item must then
    /// state an `operators` rule.
    #[must_use]
    pub const fn with_operator(mut self, key: [u8; 32]) -> Self {
        self.operator = Some(key);
        self
    }

    /// Sets the epoch. A successor's epoch is one more than its predecessor's.
    #[must_use]
    pub const fn with_epoch(mut self, epoch: u32) -> Self {
        self.epoch = epoch;
        self
    }

    /// Returns the name.
    pub const fn name(&self) -> &str {
        match &self.name {
            Cow::Borrowed(name) => name,
            Cow::Owned(name) => name.as_str(),
        }
    }

    /// Returns the operator's public key.
    pub const fn operator(&self) -> Option<[u8; 32]> {
        self.operator
    }

    /// Returns the epoch.
    pub const fn epoch(&self) -> u32 {
        self.epoch
    }
}

/// A rule on who is admitted: each of its validators must accept one of a peer's tickets.
///
/// Two rules are equal if their validators have the same signatures in the same order.
#[derive(Clone, Default)]
pub struct Access(Vec<Arc<dyn TicketValidator>>);

impl Access {
    /// Admits every peer.
    pub const OPEN: Self = Self(Vec::new());

    /// Admits the service with this name, by its [credentials](crate::credentials). Servers and
    /// admins pass too, because they have all rights. A node without credentials admits nobody.
    ///
    /// The rule replaces the grant on a function or stream. On a collection or machine, it applies
    /// in addition to the grant. Servers need no validator for it.
    pub fn service(name: &str) -> Self {
        Self::services([name])
    }

    /// Like [`service`](Self::service), for any of one to four services, in any order.
    pub fn services<const N: usize>(names: [&str; N]) -> Self {
        Self::OPEN.require(Services::named(names))
    }

    /// Also requires a ticket that `validator` accepts.
    #[must_use]
    pub fn require(mut self, validator: impl TicketValidator) -> Self {
        self.0.push(Arc::new(validator));
        self
    }

    /// Also requires everything that `other` requires.
    #[must_use]
    pub fn and(mut self, other: &Self) -> Self {
        self.0.extend(other.0.iter().cloned());
        self
    }

    /// Returns whether every peer is admitted.
    pub const fn is_open(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the validators, in the order in which they were added. That of a
    /// [service](Self::service) admits peers only within a deployment.
    pub fn validators(&self) -> &[Arc<dyn TicketValidator>] {
        &self.0
    }

    /// Makes the rules for services use the credentials of `owner`.
    pub(super) fn bind(&mut self, owner: &Owner<'_>) {
        self.0 = Services::bind(&self.0, owner);
    }

    /// Returns the class and the signature of each validator.
    pub(super) fn signatures(&self) -> Vec<(UniqueId, UniqueId)> {
        let validators = self.0.iter();
        validators
            .map(|validator| (validator.class(), validator.signature()))
            .collect()
    }
}

impl PartialEq for Access {
    fn eq(&self, other: &Self) -> bool {
        self.signatures() == other.signatures()
    }
}

impl Eq for Access {}

/// Leaves out the signatures, which may be derived from secrets.
impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Access({} validators)", self.0.len())
    }
}

/// The name and the encoded value of each field. The key is the numbers of the enclosing fields,
/// followed by the field's own.
pub(super) type Encoded = BTreeMap<Vec<u16>, (String, Vec<u8>)>;

/// Collects the fields of a [`Configuration`]. Each method implements the attribute of its name.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Fields {
    /// The numbers and the names of the enclosing fields.
    path: Vec<u16>,
    prefix: String,
    pub(super) instance: Option<Instance>,
    pub(super) content: Encoded,
    pub(super) access: Encoded,
}

#[doc(hidden)]
impl Fields {
    pub fn intent(&mut self, instance: &Instance) {
        self.instance = Some(instance.clone());
    }

    pub fn content(&mut self, number: u16, name: &str, value: &impl Canonical) {
        let (path, name) = self.locate(number, name);
        self.content.insert(path, (name, encoded(value)));
    }

    pub fn access(&mut self, number: u16, name: &str, rule: &Access) {
        let (path, name) = self.locate(number, name);
        let signatures = encoded(&rule.signatures());
        self.access.insert(path, (name, signatures));
    }

    pub fn nested(&mut self, number: u16, name: &str, inner: &impl Configuration) {
        let outer = self.prefix.len();
        self.prefix.extend([name, "."]);
        self.flatten(number, inner);
        self.prefix.truncate(outer);
    }

    pub fn flatten(&mut self, number: u16, inner: &impl Configuration) {
        self.path.push(number);
        inner.describe(self);
        self.path.pop();
    }

    fn locate(&self, number: u16, name: &str) -> (Vec<u16>, String) {
        let path = [self.path.as_slice(), &[number]].concat();
        (path, format!("{}{name}", self.prefix))
    }
}
