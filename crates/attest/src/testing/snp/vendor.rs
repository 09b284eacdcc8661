//! [`Vendor`]: a simulated AMD, with one product line.

use {
    super::{
        Device, WORKS,
        certificate::{Authority, extension, p384_key, version},
    },
    crate::{
        chain::to_pem,
        snp::{Authorities, Product},
        testing::der::item,
    },
    chrono::{DateTime, Utc},
    parking_lot::Mutex,
    ring::{
        rand::{SecureRandom, SystemRandom},
        signature::{ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair, KeyPair},
    },
    std::{collections::HashMap, sync::Arc},
};

/// The key service's name and the certificate's extension for each version in a [`KeyName`].
const COMPONENTS: [(&str, u8); 5] = [
    ("fmcSPL", 9),
    ("blSPL", 1),
    ("teeSPL", 2),
    ("snpSPL", 3),
    ("ucodeSPL", 8),
];

/// A vendor of simulated SEV-SNP processors. Clones are the same vendor.
#[derive(Clone)]
pub struct Vendor(Arc<Inner>);

struct Inner {
    product: Product,
    now: DateTime<Utc>,
    root: Vec<u8>,
    /// The authorities for processors' and for providers' keys, each with its certificate.
    vcek: (Authority, Vec<u8>),
    vlek: (Authority, Vec<u8>),
    keys: Mutex<HashMap<KeyName, Arc<Key>>>,
}

/// What a signing key is derived from.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct KeyName {
    pub(super) owner: Owner,
    /// In the order of [`COMPONENTS`].
    pub(super) versions: [u8; 5],
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Owner {
    Processor(Vec<u8>),
    Provider(String),
}

pub(super) struct Key {
    pub(super) pair: EcdsaKeyPair,
    pub(super) certificate: Vec<u8>,
}

fn random(bytes: usize) -> Vec<u8> {
    let mut out = vec![0; bytes];
    SystemRandom::new().fill(&mut out).expect(WORKS);
    out
}

impl Vendor {
    /// Creates a vendor with a root of its own. Its certificates last seven years from `now`.
    pub fn new(product: Product, now: DateTime<Utc>) -> Self {
        // All vendors have the same keys, so the name is what tells them apart.
        let name = hex::encode(random(8));
        let root = Authority::new(format!("TEST-ARK-{name}"), include_bytes!("ark.key"));
        let authority = |role: &str, key: &[u8]| {
            let authority = Authority::new(format!("TEST-{role}-{name}"), key);
            let certificate = root.certify_authority(&authority, now);
            (authority, certificate)
        };
        Self(Arc::new(Inner {
            product,
            now,
            root: root.certify_authority(&root, now),
            vcek: authority("ASK", include_bytes!("ask.key")),
            vlek: authority("ASVK", include_bytes!("asvk.key")),
            keys: Mutex::default(),
        }))
    }

    /// Returns the product line of the vendor's processors.
    pub fn product(&self) -> Product {
        self.0.product
    }

    /// Returns the authorities with which a policy trusts this vendor instead of AMD.
    pub fn authorities(&self) -> Authorities {
        let authorities = Authorities::test(self.0.product, &self.0.root, &self.0.vcek.1);
        authorities.expect("the root has signed the authority")
    }

    /// Returns the PEM chain for [`Authorities::allow_vlek`]: the authority, then the root.
    pub fn vlek_chain(&self) -> String {
        to_pem(&[&self.0.vlek.1, &self.0.root])
    }

    /// Creates a processor with a random id.
    pub fn device(&self) -> Device {
        Device::new(self.clone(), random(self.0.product.id_bytes()))
    }

    /// Answers a request to the key service, given its path and query, with a DER certificate.
    /// Returns `None` if the request is invalid. As at AMD, an omitted version counts as 0.
    pub fn key_service(&self, target: &str) -> Option<Vec<u8>> {
        let product = self.0.product;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let id = path.strip_prefix(&format!("/vcek/v1/{}/", product.name()))?;
        let id = hex::decode(id)
            .ok()
            .filter(|id| id.len() == product.id_bytes())?;
        let mut versions = [0; 5];
        for parameter in query.split_terminator('&') {
            let (name, value) = parameter.split_once('=')?;
            let (index, _) = self.components().find(|(_, (one, _))| *one == name)?;
            versions[index] = value.parse().ok()?;
        }
        let owner = Owner::Processor(id);
        Some(self.key(KeyName { owner, versions }).certificate.clone())
    }

    fn components(&self) -> impl Iterator<Item = (usize, (&'static str, u8))> {
        let lacks_fmc = self.0.product != Product::Turin;
        COMPONENTS
            .into_iter()
            .enumerate()
            .skip(usize::from(lacks_fmc))
    }

    /// Returns the certificates of the root and of the authority for processors' keys.
    pub(super) fn chain(&self) -> [&[u8]; 2] {
        [&self.0.root, &self.0.vcek.1]
    }

    pub(super) fn key(&self, name: KeyName) -> Arc<Key> {
        let mut keys = self.0.keys.lock();
        Arc::clone(
            keys.entry(name)
                .or_insert_with_key(|name| Arc::new(self.new_key(name))),
        )
    }

    fn new_key(&self, name: &KeyName) -> Key {
        let (algorithm, random) = (&ECDSA_P384_SHA384_FIXED_SIGNING, SystemRandom::new());
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect(WORKS);
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).expect(WORKS);
        let (authority, subject, owner) = match &name.owner {
            Owner::Processor(id) => (&self.0.vcek.0, "SEV-VCEK", extension("4", id)),
            Owner::Provider(provider) => {
                let provider = item(0x16, provider.as_bytes());
                (&self.0.vlek.0, "SEV-VLEK", extension("5", &provider))
            }
        };
        let versions = self
            .components()
            .flat_map(|(index, (_, part))| version(part, name.versions[index]));
        let extensions: Vec<u8> = versions.chain(owner).collect();
        let key = p384_key(pair.public_key().as_ref());
        let certificate = authority.certify(subject, &key, &extensions, self.0.now);
        Key { pair, certificate }
    }
}
