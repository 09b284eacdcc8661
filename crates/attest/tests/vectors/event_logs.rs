//! Replays the event logs of real TDX guests.

use {
    mosaik_attest::{
        Refusal,
        tdx::{EventLog, Measurement, Quote},
    },
    testkit::vectors::{file, read},
};

const QUOTE: &str = "attestation/tdx-quote-with-log.bin";
const EVENTS: &str = "attestation/tdx-event-log.json";
const CCEL: &str = "attestation/ccel.bin";

#[test]
fn the_replay_of_a_real_log_gives_the_registers_of_its_quote() {
    let quote = Quote::parse(&read(&file(QUOTE))).unwrap();
    let measurements = quote.measurements();
    let registers = [0, 1, 2, 3].map(|index| measurements.rtmr(index));
    let log = EventLog::from_json(&read(&file(EVENTS))).unwrap();
    assert_eq!(log.events().len(), 33);
    assert_eq!(log.replay(), registers);
}

#[test]
fn computed_digests_of_run_time_events_equal_the_real_ones() {
    let json = read(&file(EVENTS));
    let mut events: Vec<serde_json::Value> = serde_json::from_slice(&json).unwrap();
    let late = events.iter_mut().filter(|event| event["imr"] == 3);
    assert_eq!(late.map(|event| event["digest"] = "".into()).count(), 9);
    let stripped = serde_json::to_vec(&events).unwrap();
    assert_eq!(
        EventLog::parse(&stripped).unwrap(),
        EventLog::parse(&json).unwrap()
    );
}

#[test]
fn a_real_ccel_table_is_parsed_completely() {
    let table = read(&file(CCEL));
    let log = EventLog::from_ccel(&table).unwrap();
    // The firmware's last event is the hand-over to the kernel.
    let last = log.events().last().unwrap();
    assert_eq!(last.register, 1);
    let text = b"Exit Boot Services Returned with Success";
    assert_eq!(
        (&last.data[..], last.digest),
        (&text[..], Measurement::of(text))
    );
    // Trimming the table's unused space does not change the log.
    let used = table.iter().rposition(|byte| *byte != 0xff).unwrap() + 1;
    assert_eq!(EventLog::from_ccel(&table[..used]).unwrap(), log);
}

#[test]
fn damaged_logs_are_refused_or_give_other_registers() {
    let table = read(&file(CCEL));
    let used = table.iter().rposition(|byte| *byte != 0xff).unwrap() + 1;
    let whole = EventLog::from_ccel(&table).unwrap();
    let mut shorter = 0;
    for length in 0..used {
        match EventLog::from_ccel(&table[..length]) {
            Ok(log) => shorter += usize::from(log.replay() != whole.replay()),
            Err(why) => assert!(matches!(why, Refusal::Malformed(_)), "{why:?}"),
        }
    }
    // A truncated log is valid only if it ends just before an event, so the number of valid
    // truncations equals the number of events.
    assert_eq!(shorter, whole.events().len());
    let no_register = br#"[{"imr": 4, "type": 1, "digest": ""}]"#;
    assert!(EventLog::from_json(no_register).is_err());
}

#[test]
fn real_events_after_the_kernel_match_the_prediction() {
    let log = EventLog::from_json(&read(&file(EVENTS))).unwrap();
    let events = log.events().iter().filter(|event| event.register == 1);
    let events: Vec<_> = events.skip(1).map(|event| event.digest).collect();
    let texts: [&[u8]; 4] = [
        b"Calling EFI Application from Boot Option",
        &[0; 4],
        b"Exit Boot Services Invocation",
        b"Exit Boot Services Returned with Success",
    ];
    assert_eq!(events, texts.map(Measurement::of));
}
