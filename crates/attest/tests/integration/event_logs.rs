//! Reads event logs as firmware, dstack and editors write them.

use {
    mosaik_attest::tdx::{EventLog, Measurement},
    serde_json::{Value, json},
};

/// Returns a binary log with one event for RTMR1, whose data ends in zeros.
fn table(digest: Measurement) -> Vec<u8> {
    let words = |words: &[u32]| {
        words
            .iter()
            .flat_map(|word| word.to_le_bytes())
            .collect::<Vec<_>>()
    };
    [
        &words(&[1, 3, 0, 0, 0, 0, 0, 33])[..],
        b"Spec ID Event03\0",
        &words(&[0, 0, 1]),
        &[0x0c, 0, 48, 0, 0],
        &words(&[2, 4, 1]),
        &[0x0c, 0],
        digest.as_bytes(),
        &words(&[4, 0]),
    ]
    .concat()
}

#[test]
fn padding_does_not_change_a_binary_log() {
    let digest = Measurement::of(&[0; 4]);
    let table = table(digest);
    let log = EventLog::parse(&table).unwrap();
    assert_eq!(log.replay()[1], Measurement::new([0; 48]).extended(digest));
    for filler in [0, 0xff] {
        for length in (1..20).chain([64 << 10]) {
            let padded = [table.clone(), vec![filler; length]].concat();
            assert_eq!(
                EventLog::parse(&padded).unwrap(),
                log,
                "{length} of {filler}"
            );
        }
    }
    // Zeros that are followed by anything else are damage, not the end.
    assert!(EventLog::parse(&[table, vec![0; 100], vec![1]].concat()).is_err());
}

fn run_time_event() -> Value {
    json!({"imr": 3, "event_type": 0x0800_0001, "digest": "", "event": "app-id", "event_payload": "c0DE"})
}

#[test]
fn dstack_logs_are_read_in_any_encoding() {
    let boot = Measurement::of(b"boot");
    let first =
        json!({"imr": 0, "event_type": 4, "digest": boot, "event": "", "event_payload": null});
    let plain = format!("\r\n{:#}\r\n", json!([first, run_time_event()]));
    let marked = format!("\u{feff}{plain}");
    let wide = [u16::to_le_bytes, u16::to_be_bytes]
        .map(|order| marked.encode_utf16().flat_map(order).collect::<Vec<_>>());
    for file in [plain.as_bytes(), marked.as_bytes(), &wide[0], &wide[1]] {
        let log = EventLog::parse(file).unwrap();
        let digests: Vec<_> = log.events().iter().map(|event| event.digest).collect();
        assert_eq!(
            digests,
            [boot, Measurement::of(b"\x01\0\0\x08:app-id:\xc0\xde")]
        );
    }
}

#[test]
fn an_event_without_a_usable_digest_is_named() {
    for (field, value, cause) in [
        ("imr", json!(2), "no digest"),
        ("imr", json!(4), "an invalid register"),
        ("event_type", json!(4), "no digest"),
        ("event", Value::Null, "no digest"),
        ("event_payload", json!("c0d"), "a payload"),
        ("digest", json!("c0de"), "a digest"),
    ] {
        let mut log = json!([run_time_event(), run_time_event()]);
        log[1][field] = value;
        let why = EventLog::parse(log.to_string().as_bytes()).unwrap_err();
        assert!(
            why.to_string().contains(&format!("event 2 has {cause}")),
            "{why}"
        );
    }
}
