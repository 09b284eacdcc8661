use {
    super::*,
    proptest::prelude::*,
    std::collections::{BTreeMap, HashMap},
};

fn shape<T: Datum>() -> Arc<Shape> {
    Shape::of::<T>().expect("the type has a shape")
}

/// Encodes a `W` and decodes it as an `R`, using the shapes of both types.
fn read<W: Datum, R: Datum>(value: &W) -> Result<R, String> {
    let writer = Shape::from_wire(&shape::<W>().to_wire()).unwrap();
    let reading = shape::<R>().reads(&Arc::new(writer));
    let reading = reading.map_err(|mismatch| mismatch.to_string())?;
    let bytes = value.encode().unwrap();
    reading.decode(&bytes).map_err(|error| error.to_string())
}

#[track_caller]
fn differ<W: Datum, R: Datum>(expected: &str) {
    let mismatch = shape::<R>().reads(&shape::<W>()).unwrap_err();
    assert_eq!(mismatch.to_string(), expected);
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct V1 {
    celsius: f64,
    site: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct V2 {
    site: String,
    celsius: f64,
    #[serde(default)]
    humidity: f64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct V3 {
    #[serde(alias = "place", alias = "site")]
    location: Option<String>,
    #[serde(default)]
    celsius: f64,
    humidity: Option<f64>,
}

fn v1() -> V1 {
    V1 {
        celsius: 20.5,
        site: "oslo".into(),
    }
}

#[test]
fn fields_are_matched_by_name_across_type_versions() {
    let (site, celsius) = ("oslo".to_owned(), 20.5);
    let humidity = 0.0;
    let v2 = V2 {
        site,
        celsius,
        humidity,
    };
    assert_eq!(read(&v1()), Ok(v2.clone()));
    assert_eq!(read(&v2), Ok(v1()));
    let location = Some("oslo".to_owned());
    let v3 = V3 {
        location,
        celsius,
        humidity: None,
    };
    assert_eq!(read(&v1()), Ok(v3.clone()));
    assert_eq!(read(&vec![(1u8, v1())]), Ok(vec![(1u64, v3)]));
    let read_directly = shape::<V1>().reads(&shape::<V1>()).unwrap();
    assert!(read_directly.is_direct());
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    Add { n: i64 },
    Reset(u8),
    Stop,
}

#[test]
fn a_variant_is_found_by_its_name() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Later {
        Pause,
        Stop,
        Reset(u32),
        Add {
            #[serde(default)]
            by: Option<String>,
            n: i128,
        },
    }
    assert_eq!(
        read(&Command::Add { n: -4 }),
        Ok(Later::Add { by: None, n: -4 })
    );
    assert_eq!(read(&Command::Reset(3)), Ok(Later::Reset(3)));
    assert_eq!(read(&Command::Stop), Ok(Later::Stop));
    differ::<Later, Command>(
        "the producer sends the variant \"Pause\", the consumer does not know it; \
         field \"Reset\": the producer sends u32, the consumer reads u8; \
         field \"Add.n\": the producer sends i128, the consumer reads i64",
    );
}

#[test]
fn json_values_can_read_any_shape() {
    use serde_json::{Value, json};
    assert_eq!(read(&v1()), Ok(json!({"celsius": 20.5, "site": "oslo"})));
    assert_eq!(read(&Command::Add { n: 1 }), Ok(json!({"Add": {"n": 1}})));
    assert_eq!(read(&vec![Command::Stop]), Ok(json!(["Stop"])));
    let map = HashMap::from([(7u8, Some((true, 'x')))]);
    assert_eq!(
        read::<_, BTreeMap<u8, Value>>(&map),
        Ok([(7, json!([true, "x"]))].into())
    );
    assert_eq!(
        read(&json!({"celsius": 1, "site": "rome"})),
        Ok(V1 {
            celsius: 1.0,
            site: "rome".into()
        })
    );
}

#[test]
fn text_and_bytes_are_interchangeable() {
    assert_eq!(read(&"text".to_owned()), Ok(Bytes::from("text")));
    assert_eq!(read(&"text".to_owned()), Ok(b"text".to_vec()));
    assert_eq!(read(&Bytes::from("text")), Ok("text".to_owned()));
    assert_eq!(read(&b"text".to_vec()), Ok("text".to_owned()));
    let refused = read::<_, String>(&Bytes::from(&[0xff][..]));
    assert_eq!(refused, Err("a text is not UTF-8".to_owned()));
}

// Guarantees: S1
#[test]
fn mismatch_errors_name_the_differing_fields() {
    #[derive(Serialize, Deserialize)]
    struct Other {
        celsius: u32,
        place: String,
        #[serde(default)]
        note: String,
    }
    differ::<V1, Other>(
        "field \"celsius\": the producer sends f64, the consumer reads u32; \
         field \"place\" is missing: the producer does not send it",
    );
    #[derive(Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Strict {
        site: String,
    }
    differ::<V1, Strict>("field \"celsius\" is refused by the consumer");
    differ::<f32, u32>("the producer sends f32, the consumer reads u32");
    differ::<u64, f64>("the producer sends u64, the consumer reads f64");
    differ::<Vec<Option<u32>>, Vec<u32>>(
        "field \"[]\": the producer sends optional u32, the consumer reads u32",
    );
    differ::<V1, String>(
        "the producer sends { celsius: f64, site: text }, the consumer reads text",
    );
}

#[test]
fn numbers_convert_only_losslessly() {
    assert_eq!(read(&7u32), Ok(7u64));
    assert_eq!(read(&7u32), Ok(7i64));
    assert_eq!(read(&-7i32), Ok(-7f64));
    assert_eq!(read(&0.5f32), Ok(0.5f64));
    assert_eq!(read(&7u8), Ok(Some(7u16)));
    assert!(read::<_, i32>(&7u32).is_err());
    assert!(read::<_, f32>(&0.5f64).is_err());
}

#[test]
fn recursive_types_have_a_shape() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Tree {
        name: String,
        children: Vec<Tree>,
        parent: Option<Box<Tree>>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Wider {
        parent: Option<Box<Wider>>,
        children: Vec<Wider>,
        name: String,
        #[serde(default)]
        size: u8,
    }
    let leaf = |name: &str| Tree {
        name: name.into(),
        children: vec![],
        parent: None,
    };
    let wide = |name: &str| Wider {
        name: name.into(),
        children: vec![],
        parent: None,
        size: 0,
    };
    let tree = Tree {
        children: vec![leaf("a"), leaf("b")],
        ..leaf("root")
    };
    assert!(!shape::<Tree>().needs_names());
    assert_eq!(
        read(&tree),
        Ok(Wider {
            children: vec![wide("a"), wide("b")],
            ..wide("root")
        })
    );
}

/// A shape is derived by deserializing placeholder values. These types reject some of those
/// values, which must not keep the later tuple elements from being discovered.
#[test]
fn fields_after_validating_types_are_discovered() {
    use std::{net::SocketAddr, num::NonZeroU8, time::Duration};
    type Particular = (NonZeroU8, SocketAddr, Duration, crate::Digest, [u8; 32], u8);
    let shape = shape::<Particular>();
    assert!(!shape.needs_names(), "{shape}");
}

#[test]
fn dangling_empty_and_oversized_shapes_are_refused() {
    let dangling = Shape {
        notes: super::Notes::default(),
        nodes: vec![Node::Option(1)],
    };
    assert!(Shape::from_wire(&dangling.to_wire()).is_err());
    assert!(Shape::from_wire(&Shape::unchecked(vec![]).to_wire()).is_err());
    assert!(Shape::from_wire(&[]).is_err());
    let long = Shape {
        notes: super::Notes::default(),
        nodes: vec![Node::Unit; MAX_NODES + 1],
    };
    assert!(Shape::from_wire(&long.to_wire()).is_err());
}

/// The comparison of long chains of distinct nodes stops at the depth limit.
#[test]
fn hostile_shapes_are_compared_within_bounds() {
    let chain = |first: u16| Shape {
        notes: super::Notes::default(),
        nodes: (0..MAX_NODES as u16)
            .map(|at| Node::Tuple(vec![(at + first) % MAX_NODES as u16; 2]))
            .collect(),
    };
    assert!(chain(1).reads(&Arc::new(chain(3))).is_ok());
    assert!(chain(1).to_string().len() < 100_000);
}

proptest! {
    #[test]
    fn values_decode_into_wider_types(
        value in any::<(Vec<(u32, String)>, Option<i64>, BTreeMap<String, [bool; 2]>, char, u128)>(),
    ) {
        type Wider = (Vec<(u64, String)>, Option<i128>, HashMap<String, Vec<bool>>, String, u128);
        let (list, number, map, letter, wide) = value.clone();
        let list = list.into_iter().map(|(n, s)| (n.into(), s)).collect();
        let map = map.into_iter().map(|(k, v)| (k, v.to_vec())).collect();
        let expected: Wider = (list, number.map(Into::into), map, letter.into(), wide);
        prop_assert_eq!(read(&value), Ok(expected));
    }
}
