//! `Jwt`, its keys and `JwtTicketBuilder`.

use {
    chrono::{DateTime, Utc},
    mosaik::{
        PeerId, UniqueId, id,
        tickets::{
            Duration, EdDsa, EdDsaSigningKey, Es256, Es256SigningKey, Es384, Es384SigningKey,
            Es512, Es512SigningKey, Expiration, Hs256, Hs384, Hs512, Jwt, JwtTicketBuilder,
            SigningAlgorithm, SigningKey, Ticket, TicketValidator, VerifyingAlgorithm,
            VerifyingKey,
        },
    },
    serde_json::Value,
    std::{fmt::Debug, hash::Hash},
};

const SECRET: Hs256 =
    Hs256::hex("0707070707070707070707070707070707070707070707070707070707070707");
const NOBODY: EdDsa = EdDsa::new([0; 32]);

#[test]
fn keys_have_the_documented_constructors_and_traits() {
    implements!(Jwt: Clone + TicketValidator);
    implements!(JwtTicketBuilder: Clone);
    implements!(SigningKey: Clone + From<EdDsaSigningKey> + From<Es256SigningKey>);
    implements!(SigningKey: From<Es384SigningKey> + From<Es512SigningKey>);
    implements!(SigningKey: From<Hs256> + From<Hs384> + From<Hs512>);
    implements!(VerifyingKey: Clone + From<EdDsa> + From<Es256> + From<Es384> + From<Es512>);
    implements!(VerifyingKey: From<Hs256> + From<Hs384> + From<Hs512>);
    implements!(Es256: Clone + Copy + Debug + Eq + Hash);
    implements!(Es384: Debug);
    implements!(Es512: Clone + Copy + Debug + Eq + Hash);
    implements!(Hs256: Clone + Copy + Eq + Hash + SigningAlgorithm);
    implements!(Hs384: Clone + Copy + Eq + Hash + SigningAlgorithm);
    implements!(Hs512: Clone + Copy + Eq + Hash + SigningAlgorithm);
    implements!(EdDsaSigningKey: SigningAlgorithm);
    implements!(Es256SigningKey: Clone + SigningAlgorithm);
    implements!(Es384SigningKey: Clone + SigningAlgorithm);
    implements!(Es512SigningKey: Clone + SigningAlgorithm);
    let _: [VerifyingKey; 4] = [
        EdDsaSigningKey::from_bytes([1; 32]).verifying_key().into(),
        Es256SigningKey::from_bytes([1; 32]).verifying_key().into(),
        Es384SigningKey::from_bytes([1; 48]).verifying_key().into(),
        Es512SigningKey::from_bytes([0; 66].map(|byte: u8| byte | 1))
            .verifying_key()
            .into(),
    ];
    let _: (Es256, Es384, Es512) = (
        Es256::new([2; 33]),
        Es384::new([2; 49]),
        Es512::new([2; 67]),
    );
    let _ = (
        Hs384::new([0; 48]),
        Hs512::new([0; 64]),
        Jwt::with_key(NOBODY),
    );
    assert!(SECRET == Hs256::new([7; 32]));
    const CLASS: UniqueId = Jwt::CLASS;
    assert_eq!(CLASS, id!("mosaik.tickets.jwt.v1"));
}

/// A user-defined signature algorithm.
struct Reversed;

impl SigningAlgorithm for Reversed {
    fn sign(&self, message: &[u8]) -> Vec<u8> {
        message.iter().rev().copied().collect()
    }
}

impl VerifyingAlgorithm for Reversed {
    fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        self.sign(message) == signature
    }
}

#[test]
fn every_policy_and_ticket_option_can_be_set() {
    let key = SigningKey::custom(Reversed, "REV");
    let (now, hour): (DateTime<Utc>, Duration) = (Utc::now(), Duration::hours(1));
    let builder = JwtTicketBuilder::new(key)
        .issuer("operations")
        .subject("alice")
        .audience("market")
        .issued_at(now)
        .not_before(now)
        .token_id("1")
        .claim("role", "solver")
        .claim("limit", Value::from(5));
    let peer: PeerId = mosaik::iroh::SecretKey::generate().public();
    let (in_time, endless, at): (Ticket, _, _) = (
        builder.clone().expires_in(hour).build(&peer),
        builder.clone().expires_at(Expiration::Never).build(&peer),
        builder.expires_at(Expiration::At(now + hour)).build(&peer),
    );
    let jwt = Jwt::with_key(SECRET)
        .add_key(VerifyingKey::custom(Reversed, "none", "REV"))
        .require_subject("alice")
        .require_claim("role", "solver")
        .require_claim("limit", 5)
        .allow_issuer("operations")
        .allow_audience("market")
        .max_lifetime(hour)
        .max_age(hour);
    let check =
        |jwt: &Jwt, ticket: &Ticket, peer: &PeerId| jwt.check(ticket.data(), peer.as_bytes(), now);
    assert_eq!((in_time.class, in_time.data()), (Jwt::CLASS, at.data()));
    assert!(check(&jwt, &in_time, &peer).is_ok_and(|until| until.is_some()));
    assert!(check(&jwt, &endless, &peer).is_err());
    let other = mosaik::iroh::SecretKey::generate().public();
    assert!(
        check(&jwt, &in_time, &other).is_err(),
        "it belongs to one peer"
    );
    let allows = Jwt::with_key(VerifyingKey::custom(Reversed, "none", "REV")).allow_non_expiring();
    assert_eq!(check(&allows, &endless, &peer), Ok(None));
}
