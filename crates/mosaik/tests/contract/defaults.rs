//! Pins the default settings of groups. Discovery and stream defaults are tested with the builders.

use {
    mosaik::groups::{Config, LeadershipPreference, LogReplaySync, NoOp, StateMachine},
    std::{num::NonZero, time::Duration},
};

#[test]
fn default_handshake_timeout_is_two_seconds() {
    let config = Config::builder().build().expect("the defaults work");
    assert_eq!(config.handshake_timeout, Duration::from_secs(2));
}

#[test]
fn log_replay_defaults_to_2000_entries_and_25_seconds() {
    let said = LogReplaySync::<NoOp>::default()
        .with_batch_size(NonZero::new(2_000).expect("not zero"))
        .with_fetch_timeout(Duration::from_secs(25));
    let default = LogReplaySync::<NoOp>::default();
    // The settings have no getters, so compare the `Debug` output.
    assert_eq!(format!("{default:?}"), format!("{said:?}"));
    let other = LogReplaySync::<NoOp>::default().with_fetch_timeout(Duration::from_secs(5));
    assert_ne!(format!("{default:?}"), format!("{other:?}"));
}

#[test]
fn default_leadership_preference_is_normal() {
    assert_eq!(
        LeadershipPreference::default(),
        LeadershipPreference::Normal
    );
    assert_eq!(
        LeadershipPreference::reluctant(),
        LeadershipPreference::Reluctant { factor: 3 }
    );
    fn preference(machine: &impl StateMachine) -> LeadershipPreference {
        machine.leadership_preference()
    }
    assert_eq!(preference(&NoOp), LeadershipPreference::Normal);
}
