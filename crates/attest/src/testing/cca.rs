//! A simulated Arm CCA platform.

use {
    crate::{
        Platform,
        cca::{
            Measurement, PlatformKey,
            token::{PLAIN_WRAPPER, PLATFORM_PROFILE, REALM_PROFILE, TYPED_WRAPPER, label},
        },
        tsm::{Error, Source},
    },
    coset::{
        CborSerializable, CoseSign1Builder, HeaderBuilder, TaggedCborSerializable,
        cbor::Value::{self, Array, Bytes, Tag},
        iana::Algorithm,
    },
    ring::{
        digest::{SHA256, digest},
        rand::SystemRandom,
        signature::{ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair, KeyPair},
    },
    std::sync::Arc,
};

const WORKS: &str = "the system provides randomness";
const ENCODES: &str = "encoding into memory cannot fail";
/// The content format `application/eat+cwt`.
const CONTENT_TYPE: i64 = 263;

/// A simulated platform with one realm, which signs any measurements in the 2023 profile. Only a
/// policy that allows its [key](Self::platform_key) trusts it. Clones are the same platform.
#[derive(Clone, Debug)]
#[must_use]
pub struct Device {
    /// The keys of the platform and of the realm.
    keys: Arc<[EcdsaKeyPair; 2]>,
    initial: Measurement,
    extensible: [Measurement; 4],
    firmware: Vec<Measurement>,
    lifecycle: u16,
    has_content_types: bool,
}

impl Default for Device {
    fn default() -> Self {
        Self::new()
    }
}

impl Device {
    /// Creates a secured platform with new keys. All measurements are 32 zeros.
    pub fn new() -> Self {
        let (algorithm, random) = (&ECDSA_P384_SHA384_FIXED_SIGNING, SystemRandom::new());
        let key = || {
            let secret = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect(WORKS);
            EcdsaKeyPair::from_pkcs8(algorithm, secret.as_ref(), &random).expect(WORKS)
        };
        Self {
            keys: Arc::new([key(), key()]),
            initial: [0; 32].into(),
            extensible: [[0; 32]; 4].map(Into::into),
            firmware: vec![[0; 32].into()],
            lifecycle: 0x3000,
            has_content_types: false,
        }
    }

    /// Sets the realm's initial measurement.
    pub fn with_measurement(mut self, initial: impl Into<Measurement>) -> Self {
        self.initial = initial.into();
        self
    }

    /// Sets one of the realm's extensible measurements. Panics if `index` is greater than 3.
    pub fn with_extensible(mut self, index: usize, measurement: impl Into<Measurement>) -> Self {
        self.extensible[index] = measurement.into();
        self
    }

    /// Sets the measurements of the firmware's components.
    pub fn with_firmware(
        mut self,
        components: impl IntoIterator<Item = impl Into<Measurement>>,
    ) -> Self {
        self.firmware = components.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the platform's lifecycle state. Only `0x3000` to `0x30ff` protect realms.
    pub const fn with_lifecycle(mut self, state: u16) -> Self {
        self.lifecycle = state;
        self
    }

    /// Uses the newer wrapper, with the tag 907.
    pub const fn with_content_types(mut self) -> Self {
        self.has_content_types = true;
        self
    }

    /// Returns the key that policies need.
    pub fn platform_key(&self) -> PlatformKey {
        let (key, mut instance) = (self.keys[0].public_key().as_ref().to_vec(), [1; 33]);
        instance[1..].copy_from_slice(digest(&SHA256, &key).as_ref());
        PlatformKey {
            implementation: *b"mosaik simulated CCA platform v1",
            instance,
            key,
        }
    }

    /// Produces a token that carries `report_data`.
    pub fn token(&self, report_data: &[u8; 64]) -> Vec<u8> {
        self.token_in([PLATFORM_PROFILE, REALM_PROFILE], &[], report_data)
    }

    /// `more` are further claims of the realm.
    fn token_in(
        &self,
        profiles: [&str; 2],
        more: &[(i64, Value)],
        report_data: &[u8; 64],
    ) -> Vec<u8> {
        let ([platform_key, realm_key], ids) = (&*self.keys, self.platform_key());
        let (x, y) = realm_key.public_key().as_ref()[1..].split_at(48);
        let key = [
            (1, 2.into()),
            (-1, 2.into()),
            (-2, x.into()),
            (-3, y.into()),
        ];
        let key = map(key).to_vec().expect(ENCODES);
        let binding = digest(&SHA256, &key);
        let components = self
            .firmware
            .iter()
            .map(|one| map([(label::COMPONENT_MEASUREMENT, one.0[..].into())]));
        let platform = map([
            (label::PROFILE, profiles[0].into()),
            (label::CHALLENGE, binding.as_ref().into()),
            (label::IMPLEMENTATION, Bytes(ids.implementation.to_vec())),
            (label::INSTANCE, Bytes(ids.instance.to_vec())),
            (label::LIFECYCLE, self.lifecycle.into()),
            (label::COMPONENTS, Array(components.collect())),
        ]);
        let extensible = self.extensible.iter().map(|one| one.0[..].into());
        let realm = map([
            (label::PROFILE, profiles[1].into()),
            (label::CHALLENGE, Bytes(report_data.to_vec())),
            (label::KEY_HASH, "sha-256".into()),
            (label::PERSONALIZATION, Bytes(vec![0; 64])),
            (label::KEY, Bytes(key)),
            (label::INITIAL, self.initial.0[..].into()),
            (label::EXTENSIBLE, Array(extensible.collect())),
        ]
        .into_iter()
        .chain(more.iter().cloned()));
        let parts = [sign(platform_key, platform), sign(realm_key, realm)].map(Bytes);
        let (tag, [platform, realm]) = if self.has_content_types {
            (
                TYPED_WRAPPER,
                parts.map(|part| Array(vec![CONTENT_TYPE.into(), part])),
            )
        } else {
            (PLAIN_WRAPPER, parts)
        };
        let parts = map([(label::PLATFORM, platform), (label::REALM, realm)]);
        Tag(tag, parts.into()).to_vec().expect(ENCODES)
    }
}

fn map(entries: impl IntoIterator<Item = (i64, Value)>) -> Value {
    let entries = entries.into_iter().map(|(key, value)| (key.into(), value));
    Value::Map(entries.collect())
}

fn sign(key: &EcdsaKeyPair, claims: Value) -> Vec<u8> {
    let message = CoseSign1Builder::new()
        .protected(HeaderBuilder::new().algorithm(Algorithm::ES384).build())
        .payload(claims.to_vec().expect(ENCODES))
        .create_signature(&[], |covered| {
            let signature = key.sign(&SystemRandom::new(), covered).expect(WORKS);
            signature.as_ref().to_vec()
        });
    message.build().to_tagged_vec().expect(ENCODES)
}

impl Source for Device {
    fn platform(&self) -> Result<Platform, Error> {
        Ok(Platform::Cca)
    }

    fn evidence(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, Error> {
        Ok(self.token(report_data))
    }
}

#[test]
fn the_profiles_of_2024_are_accepted_in_both_wrappers() {
    use crate::cca::{token::PROFILES_OF_2024, verify};
    // The realm's instance, and its policy of memory encryption.
    let more = [(label::INSTANCE, Bytes(vec![1; 33])), (44_243, 0.into())];
    for device in [Device::new(), Device::new().with_content_types()] {
        for profiles in [PROFILES_OF_2024, [PLATFORM_PROFILE, PROFILES_OF_2024[1]]] {
            let token = device.token_in(profiles, &more, &[7; 64]);
            let claims = verify(&token, &[device.platform_key()]).unwrap();
            assert_eq!(
                (&*claims.profile, claims.report_data),
                (profiles[0], [7; 64])
            );
        }
    }
}
