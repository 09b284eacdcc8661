use {
    super::*,
    crate::{
        Digest,
        prng::Prng,
        shape::{Field, Record},
    },
    core::{fmt::Debug, net::SocketAddr, time::Duration},
    serde::{Deserialize, de::DeserializeOwned},
    std::collections::BTreeMap,
};

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Side {
    Sell,
    Buy,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Cents(i64);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Event {
    Closed,
    Paid(Cents),
    Moved(i8, i8),
    Split { parts: Vec<Self>, why: Option<char> },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Order {
    #[serde(rename = "the name", alias = "title")]
    name: String,
    wide: (u128, i128, u16, bool, ()),
    floats: (f32, f64),
    blob: Bytes,
    octets: Vec<u8>,
    by_number: BTreeMap<i32, Option<u8>>,
    by_side: BTreeMap<Side, Duration>,
    by_name: BTreeMap<String, Event>,
    from: SocketAddr,
    #[serde(default)]
    retries: u32,
    next: Option<Box<Self>>,
}

/// A type that is encoded with names.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Open {
    order: Order,
    extra: serde_json::Value,
}

fn bits(random: &mut Prng) -> u128 {
    ((u128::from(random.next()) << 64) | u128::from(random.next())) >> random.below(128)
}

fn text(random: &mut Prng) -> String {
    let letters = [
        'a', 'Z', '"', '\\', '\n', '\u{1b}', '\u{9b}', 'é', '😀', '1',
    ];
    several(random, |random| letters[random.below(letters.len())])
}

fn several<T, C: FromIterator<T>>(random: &mut Prng, one: impl Fn(&mut Prng) -> T) -> C {
    (0..random.below(4)).map(|_| one(random)).collect()
}

fn event(random: &mut Prng) -> Event {
    match random.below(4) {
        0 => Event::Closed,
        1 => Event::Paid(Cents(bits(random) as i64)),
        2 => Event::Moved(bits(random) as i8, i8::MIN),
        _ => Event::Split {
            parts: several(random, event),
            why: text(random).pop(),
        },
    }
}

fn order(random: &mut Prng) -> Order {
    let floats = (
        f32::from_bits(random.next() as u32),
        f64::from_bits(random.next()),
    );
    let are_finite = floats.0.is_finite() && floats.1.is_finite();
    let side = |random: &mut Prng| {
        if random.below(2) == 0 {
            Side::Sell
        } else {
            Side::Buy
        }
    };
    Order {
        name: text(random),
        wide: (
            bits(random),
            !bits(random).cast_signed(),
            bits(random) as u16,
            true,
            (),
        ),
        floats: if are_finite { floats } else { (-0.0, 1.0) },
        blob: several(random, |random| random.next() as u8),
        octets: several(random, |random| random.next() as u8),
        by_number: several(random, |random| {
            (bits(random) as i32, text(random).bytes().next())
        }),
        by_side: several(random, |random| (side(random), random.upto(Duration::MAX))),
        by_name: several(random, |random| (text(random), event(random))),
        from: match random.below(2) {
            0 => SocketAddr::new((bits(random) as u32).to_be_bytes().into(), 80),
            _ => SocketAddr::new(bits(random).to_be_bytes().into(), 443),
        },
        retries: bits(random) as u32,
        next: (random.below(3) == 0).then(|| Box::new(order(random))),
    }
}

fn json(text: &str) -> Value {
    Value::from_json(text).unwrap()
}

fn assert_like_rust<T>(value: &T)
where
    T: Serialize + DeserializeOwned + Send + PartialEq + Debug + 'static,
{
    let derived = Shape::of::<T>().unwrap();
    let parsed: Shape = derived.to_text().parse().unwrap();
    assert_eq!(parsed.to_text(), derived.to_text());
    let (bytes, text) = (
        value.encode().unwrap(),
        serde_json::to_string(value).unwrap(),
    );
    for shape in [&*derived, &parsed] {
        assert_eq!(shape.encode_key(&json(&text)).unwrap(), bytes, "{text}");
        assert_eq!(
            shape
                .encode_value(&shape.fit(&json(&text)).unwrap())
                .unwrap(),
            bytes
        );
        let decoded = shape.decode(&bytes).unwrap();
        assert_eq!(shape.encode_value(&decoded).unwrap(), bytes, "{text}");
        assert_eq!(json(&decoded.to_json()), json(&text));
        assert_eq!(serde_json::to_string(&decoded).unwrap(), text);
        assert_eq!(&T::decode(&decoded.encode().unwrap()).unwrap(), value);
    }
}

#[test]
fn bytes_and_json_equal_those_of_the_rust_type() {
    for seed in 0..200 {
        let random = &mut Prng::new(seed);
        assert_like_rust(&order(random));
        let extra = serde_json::json!({ "z": [null, 1.5, -3, random.next()], "a": text(random) });
        let order = order(random);
        assert_like_rust(&Open { order, extra });
    }
    // The compact encoding of this number would begin with the marker.
    assert_like_rust(&crate::encoding::MARKER);
}

#[test]
fn keys_and_ids_that_json_lacks_have_a_text_form() {
    type Nested = BTreeMap<(Side, BTreeMap<u8, u8>), u8>;
    let map = Nested::from([
        ((Side::Buy, [(1, 2)].into()), 3),
        ((Side::Sell, BTreeMap::new()), 4),
    ]);
    let (shape, bytes) = (Shape::of::<Nested>().unwrap(), map.encode().unwrap());
    let text = shape.decode(&bytes).unwrap().to_json();
    assert_eq!(text, r#"{"[\"Sell\",{}]":4,"[\"Buy\",[[1,2]]]":3}"#);
    assert_eq!(shape.encode_value(&json(&text)).unwrap(), bytes);

    let id = Digest::hash(b"id");
    let hex = json(&serde_json::to_string(&id).unwrap());
    let bytes = Shape::of::<Digest>().unwrap().encode_value(&hex).unwrap();
    assert_eq!(bytes, id.encode().unwrap());
}

#[test]
fn the_receiver_fills_in_omitted_defaults() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Job {
        #[serde(default = "three")]
        retries: u32,
        note: Option<String>,
    }
    const fn three() -> u32 {
        3
    }
    let shape = Shape::of::<Job>().unwrap();
    assert_eq!(
        shape.to_text(),
        "{ retries: default u32, note: optional text }"
    );
    let job = Job {
        retries: 3,
        note: None,
    };
    assert_eq!(
        Job::decode(&shape.encode_value(&json("{}")).unwrap()).unwrap(),
        job
    );
    assert_eq!(shape.encode_key(&json("{}")).unwrap_err().path(), "retries");
    let bytes = shape.encode_key(&json(r#"{"retries": 3}"#)).unwrap();
    assert_eq!(bytes, job.encode().unwrap());
}

#[test]
fn misfits_are_refused_with_their_path() {
    let shape = "{ items: default [{ price | cost: u8 }], by: default map from i8 to [f32; 1], \
                 state: default enum { Open, Paid: u64 } }";
    let shape: Shape = shape.parse().unwrap();
    for (text, message) in [
        (
            r#"{"items":[{"price":1},{"cost":"x"}]}"#,
            r#"items[1].price: expected u8, found "x""#,
        ),
        (
            r#"{"items":[{"price":256}]}"#,
            "items[0].price: 256 is out of range for u8",
        ),
        (
            r#"{"items":[{"price":1.0}]}"#,
            "items[0].price: expected u8, found 1.0",
        ),
        (
            r#"{"items":[{"price":1,"cost":1}]}"#,
            "items[0].price: the field occurs twice",
        ),
        (
            r#"{"items":[{}]}"#,
            "items[0].price: missing field, expected u8",
        ),
        (
            r#"{"it\u001bem":[]}"#,
            r"it\u{1b}em: unknown field, expected one of items, by, state",
        ),
        (
            r#"{"by":{"-129":[1]}}"#,
            r#"by["-129"]: -129 is out of range for i8"#,
        ),
        (
            r#"{"by":{"1":[1]," 1":[1]}}"#,
            "by[1]: the key occurs twice",
        ),
        (
            r#"{"by":{"1":[]}}"#,
            r#"by["1"]: expected 1 elements, found 0"#,
        ),
        (
            r#"{"by":{"1":[1e39]}}"#,
            r#"by["1"][0]: 1e39 is out of range for f32"#,
        ),
        (
            r#"{"state":"Lost"}"#,
            r#"state: unknown variant "Lost", expected one of Open, Paid"#,
        ),
        (
            r#"{"state":"Paid"}"#,
            "state.Paid: the variant needs a value, expected u64",
        ),
        (
            r#"{"state":{"Paid":-1}}"#,
            "state.Paid: -1 is out of range for u64",
        ),
    ] {
        assert_eq!(
            shape.encode_value(&json(text)).unwrap_err().to_string(),
            message
        );
    }
}

#[test]
fn json_is_accepted_exactly_if_serde_json_accepts_it() {
    let pieces = [
        "[", "]", "{", "}", ",", ":", " ", "\"", "\"a\"", "\\", "\\u", "d83d", "\\ude00", "00e9",
        "\n", "0", "1", "-", "+", ".", "e", "E9", "999", "null", "true", "é",
    ];
    let random = &mut Prng::new(1);
    for _ in 0..100_000 {
        let len = 1 + random.below(6);
        let text: String = (0..len)
            .map(|_| pieces[random.below(pieces.len())])
            .collect();
        let theirs = serde_json::from_str::<serde_json::Value>(&text).ok();
        let ours = Value::from_json(&text).map(|value| serde_json::to_value(value).unwrap());
        assert_eq!(ours.ok(), theirs, "{text}");
    }
    assert_eq!(
        json("\u{feff}\"\\ud83d\\ude00\"\r\n"),
        Value::Text("😀".into())
    );
    assert!(Value::from_json(r#"{"a":1,"a":2}"#).is_err());
    assert!(Value::from_json(&"[".repeat(100_000)).is_err());
}

#[test]
fn shapes_are_parsed_or_refused_with_a_position() {
    for text in [
        "T1 = optional { next: T1, more: required T1 }",
        r#"strict { "a b" | c: (T1 = enum { A, B: [u8; 2] }, T1), d: map from text to anything }"#,
    ] {
        assert_eq!(text.parse::<Shape>().unwrap().to_text(), text);
    }
    let shape: Shape = "{site:String,\r\n celsius : F64,}".parse().unwrap();
    assert_eq!(shape.to_text(), "{ site: text, celsius: f64 }");
    for (text, message) in [
        ("{ a: float }", "found `float` at column 6"),
        ("{ a: u8", "expected `,` or `}`, found the end at column 8"),
        ("T = T", "found `T` at column 5"),
        ("enum { A, A }", "the name \"A\" occurs twice"),
        (&"[".repeat(100_000), "the type is too large"),
    ] {
        let error = text.parse::<Shape>().unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
    assert!(Shape::from_nodes(vec![Node::Seq(1)]).is_err());
}

#[test]
fn hostile_shapes_cost_little() {
    let shape = |text: &str| text.parse::<Shape>().unwrap();
    assert!(shape("T = optional T").encode_value(&json("1")).is_err());
    assert!(shape("T = (T, T)").decode(&[]).is_err());
    assert!(
        shape("[[nothing; 4000000000]; 4000000000]")
            .decode(&[])
            .is_err()
    );
    assert!(
        shape("[nothing]")
            .decode(&u64::MAX.encode().unwrap())
            .is_err()
    );

    let long = Record::new(vec![Field::new("n".repeat(30_000), 2)]);
    let long = Shape::from_nodes(vec![Node::Seq(1), Node::Struct(long), Node::Unit]).unwrap();
    assert!(long.decode(&[10]).is_ok() && long.decode(&[100]).is_err());

    let doubling = (1..4_000).map(|next| Node::Tuple(vec![next, next]));
    let doubling = Shape::from_nodes(doubling.chain([Node::Unit]).collect()).unwrap();
    assert!(doubling.to_text().len() < 100_000);

    let keys = (0..100).fold(Value::Unit, |key, _| Value::Map(vec![(key, Value::Unit)]));
    assert!(keys.to_json().len() < 2_000);
}
