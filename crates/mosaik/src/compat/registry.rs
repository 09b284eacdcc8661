//! The released form of a refusal in the replies of the keepers' function. Use it with `#[serde(with)]`.

use {
    super::{released_text, texts::denial},
    mosaik_state::request::{Kind, NoObject, Refusal},
    serde::{Deserialize, Deserializer, Serialize, Serializer},
};

#[derive(Serialize, Deserialize)]
struct Obstacle {
    is_refusal: bool,
    detail: String,
    remedy: String,
    #[serde(default)]
    is_exclusion: bool,
}

#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
pub(crate) fn serialize<S: Serializer>(
    refusal: &Option<Refusal<NoObject>>,
    to: S,
) -> Result<S::Ok, S::Error> {
    let released = refusal.as_ref().map(|refusal| Obstacle {
        is_refusal: refusal.is_final(),
        detail: released_text(refusal, refusal.detail.clone()),
        remedy: refusal.remedy.clone(),
        is_exclusion: refusal.excludes_replica(),
    });
    released.serialize(to)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<Refusal<NoObject>>, D::Error> {
    Ok(Option::<Obstacle>::deserialize(from)?.map(|released| {
        let kind = match (denial(&released.detail), released.is_exclusion) {
            _ if !released.is_refusal => Kind::Unavailable,
            (Some(_), true) => Kind::Denied,
            (Some(_), false) => Kind::Untrusted,
            (None, true) => Kind::Excluded,
            (None, false) => Kind::Rejected,
        };
        Refusal::new(kind, released.detail, &released.remedy)
    }))
}
