//! A member proposes a client's bytes unchanged only if every build reads them alike.

use {
    crate::{group::build, tables::mutate},
    bytes::Bytes,
    mosaik_machines::{Codec, Context, Machine, Shard},
    mosaik_primitives::{Datum, prng::Prng},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

#[derive(Debug, Serialize, Deserialize)]
#[serde(try_from = "u16")]
struct Even(u16);

impl TryFrom<u16> for Even {
    type Error = &'static str;

    fn try_from(number: u16) -> Result<Self, Self::Error> {
        (number.is_multiple_of(2).then_some(Self(number))).ok_or("the number is odd")
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Shy {
    shown: u32,
    #[serde(default, skip_serializing)]
    #[expect(dead_code, reason = "the test compares what `Debug` prints")]
    hidden: u8,
}

/// Declares a build's command, with these further variants at the top.
macro_rules! commands {
    ($module:ident, $($new:ident)?) => {
        mod $module {
            use super::{BTreeMap, BTreeSet, Deserialize, Even, Serialize, Shy};

            #[derive(Debug, Serialize, Deserialize)]
            pub(super) enum Colour {
                $($new,)?
                Red,
                Green,
                #[serde(other)]
                Other,
            }

            #[derive(Debug, Serialize, Deserialize)]
            pub(super) enum Command {
                $($new,)?
                Nested(Box<Self>),
                Colour(Colour),
                Letter(char),
                Numbers(u16, i64, u128, bool, Option<u8>, f32),
                Units(Vec<()>),
                Even(Even),
                Shy(Shy),
                Text(String, Vec<u8>, [u8; 2]),
                Collections(BTreeSet<u16>, BTreeMap<u8, u32>),
                Many(Vec<Self>),
                Stop,
            }
        }
    };
}

commands!(old,);
commands!(new, Added);

#[derive(Default, Serialize, Deserialize)]
struct Sink(u8);

impl Machine for Sink {
    type Command = old::Command;
    type Outcome = ();
    type Query = ();
    type Answer = ();
    type Output = ();

    fn apply(&mut self, _: old::Command, _: &mut Context<'_, Self>) {}

    fn query(&self, (): ()) {}
}

/// Returns encoded commands, and whether a member proposes each unchanged.
fn samples() -> Vec<(Vec<u8>, bool)> {
    let nested = |depth| [vec![0; depth], vec![10]].concat();
    vec![
        (vec![10], true),
        (vec![11], false),
        // An enum with a catch-all variant has no shape, and needs names.
        (
            old::Command::Colour(old::Colour::Green)
                .encode()
                .unwrap()
                .into(),
            true,
        ),
        (vec![1, 1], false),
        (vec![1, 9], false),
        (vec![10, 0], false),
        (vec![2, 2, 0xc3, 0xa9], true),
        (vec![2, 2, b'a', b'b'], false),
        (
            vec![3, 0xff, 1, 5, 0x80, 0x80, 1, 1, 1, 7, 0, 0, 0x80, 0x3f],
            true,
        ),
        (vec![3, 0x81, 0, 5, 0, 1, 0, 0, 0, 0, 0], false),
        (vec![4, 3], true),
        (vec![4, 0xff, 0xff, 0xff, 0xff, 0x0f], false),
        (vec![5, 4], true),
        (vec![5, 3], false),
        (vec![6, 1, 2], false),
        (vec![7, 2, b'h', b'i', 1, 0xff, 3, 4], true),
        (vec![8, 2, 1, 2, 2, 1, 5, 2, 6], true),
        (vec![8, 2, 1, 1, 0], false),
        (vec![9, 3, 10, 5, 2, 2, 1, b'a'], true),
        (nested(20), true),
        (nested(100), false),
        (nested(100_000), false),
    ]
}

#[test]
pub(crate) fn a_later_build_reads_every_accepted_command_as_the_same_value() {
    let (build, samples) = (build::<Sink>(), samples());
    let own = Codec::<old::Command>::new(build.types.command());
    let later = Codec::<new::Command>::new(build.types.command());
    let is_unchanged = |bytes: &[u8]| {
        let mut commands = [Ok(Bytes::copy_from_slice(bytes))];
        build.check_commands(&build.types, Shard::default(), &mut commands);
        let [Ok(accepted)] = commands else {
            return false;
        };
        let expected = format!("{:?}", own.decode(&accepted).unwrap());
        let found = later
            .decode(&accepted)
            .map(|command| format!("{command:?}"));
        assert_eq!(found, Ok(expected), "{bytes:?}");
        accepted == bytes
    };
    for (bytes, expected) in &samples {
        assert_eq!(
            is_unchanged(bytes),
            *expected,
            "{:?}",
            &bytes[..bytes.len().min(20)]
        );
    }
    let (mut random, short) = (Prng::new(0), &samples[..samples.len() - 1]);
    let mutants = (0..20_000).map(|_| mutate(&short[random.below(short.len())].0, &mut random));
    let unchanged = mutants.filter(|bytes| is_unchanged(bytes)).count();
    assert!(unchanged > 1_000, "{unchanged}");
}
