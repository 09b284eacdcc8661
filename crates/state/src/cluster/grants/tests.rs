use {
    super::*,
    crate::cluster::registry::{Command, State, TOPIC_PREFIX},
    mosaik_primitives::prng::Prng,
};

fn word(random: &mut Prng) -> String {
    (0..=random.next() % 3)
        .map(|_| ["a", "b", "é"][random.next() as usize % 3])
        .collect()
}

fn pattern(random: &mut Prng) -> String {
    word(random) + ["", "*"][random.next() as usize % 2]
}

fn covers(pattern: &str, name: &str) -> bool {
    pattern == name || pattern.ends_with('*') && name.starts_with(&pattern[..pattern.len() - 1])
}

fn registry() -> State {
    let mut state = State::default();
    state.apply(
        Command::Begin {
            id: 1,
            after: 0,
            founded_at: 1,
        },
        1,
    );
    state
}

// Guarantees: R5
#[test]
fn decisions_follow_a_plain_list_of_grants_through_changes_and_snapshots() {
    for seed in 0..200 {
        let (random, mut state, mut model) =
            (&mut Prng::new(seed), registry(), Vec::<Grant>::new());
        for _ in 0..60 {
            let rights = [
                (Right::Read, Need::Read),
                (Right::Write, Need::Write),
                (Right::Work, Need::Work),
                (Right::Manage, Need::Manage),
            ];
            let (service, (right, need)) = (
                ["one", "two"][random.next() as usize % 2],
                rights[random.next() as usize % 4],
            );
            let change = if let Some(known) = model.get(random.next() as usize % 30).cloned() {
                model.retain(|grant| *grant != known);
                Change::Revoke(vec![known])
            } else {
                let grant =
                    Grant::new(service, right, &pattern(random)).with_group(&pattern(random));
                model.push(grant.clone());
                Change::Grant(vec![grant])
            };
            state.apply(Command::Grants(change), 2).unwrap();
            state = State::decode(&state.encode().unwrap()).unwrap();
            let (name, group) = (word(random), word(random));
            let expected = model.iter().any(|grant| {
                grant.service == service
                    && covers(&grant.objects, &name)
                    && (grant.right == Right::Manage
                        || grant.right == right
                            && (right != Right::Work || covers(&grant.group, &group)))
            });
            for suffix in ["", ".dead"] {
                let mut target = Target::topic(&format!("{name}{suffix}"));
                target.group = Some(group.clone());
                assert_eq!(
                    state.grants.allows(service, need, &target),
                    expected,
                    "seed {seed}"
                );
            }
        }
        assert_eq!(
            BTreeSet::from_iter(state.grants.list(None)),
            BTreeSet::from_iter(model)
        );
    }
}

// Guarantees: R5
#[test]
fn a_label_counts_only_if_it_hashes_to_the_store() {
    let payroll = Digest::from("payroll");
    let hex = payroll.to_string();
    for (label, pattern, is_allowed) in [
        ("payroll", "pay*", true),
        ("invoices/x", "invoices/*", false),
        ("invoices/x", "invoices/x", false),
        (&hex, &format!("{}*", &hex[..1]), false),
        ("", &hex.to_uppercase(), true),
        ("", "*", true),
    ] {
        let mut grants = Grants::default();
        grants
            .apply(
                Change::Grant(vec![Grant::new("billing", Right::Read, pattern)]),
                1,
                1,
            )
            .unwrap();
        let description = postcard::to_allocvec(&(payroll, label, "map of text to text")).unwrap();
        assert_eq!(
            grants.allows(
                "billing",
                Need::Read,
                &Target::described(&Digest::zero(), &description)
            ),
            is_allowed,
            "{label} {pattern}"
        );
    }
}

#[test]
fn every_limit_that_covers_a_new_object_applies() {
    let mut state = registry();
    for (pattern, objects) in [("a/*", 3), ("a/b*", 1)] {
        state
            .apply(
                Command::Grants(Change::Limit(
                    pattern.into(),
                    Amount {
                        objects,
                        ..Amount::UNLIMITED
                    },
                )),
                2,
            )
            .unwrap();
    }
    for (name, fits) in [
        ("a/b1", true),
        ("a/b2", false),
        ("a/c", true),
        ("a/c.dead", true),
        ("a/d", false),
        ("a/b1.dead", true),
        ("a/b1.dead.dead", false),
        ("b", true),
    ] {
        let group = Digest::from(name);
        state.apply(
            Command::Describe {
                group,
                description: [TOPIC_PREFIX, name.as_bytes()].concat(),
                limit: 100,
            },
            3,
        );
        assert_eq!(state.descriptions.contains_key(&group), fits, "{name}");
    }
}

#[test]
fn invalid_changes_and_those_beyond_a_bound_have_no_effect() {
    let mut grants = Grants::default();
    let read = |service: &str, objects: &str| Grant::new(service, Right::Read, objects);
    for bad in [
        read("Billing", "a"),
        read("", "a"),
        read("b", ""),
        read("b", "a*b"),
        read("b", "a\r"),
        read("b", "\u{feff}a"),
        read("b", &"a".repeat(257)),
    ] {
        assert!(
            grants
                .apply(Change::Grant(vec![read("b", "good"), bad]), 1, 1)
                .is_none()
                && !grants.are_in_use()
        );
    }
    grants
        .apply(
            Change::Grant(
                (0..MAX_GRANTS)
                    .map(|number| read("b", &number.to_string()))
                    .collect(),
            ),
            1,
            1,
        )
        .unwrap();
    assert!(
        grants
            .check(&Change::Grant(vec![read("b", "0")]), 1)
            .is_ok()
            && grants
                .check(&Change::Grant(vec![read("b", "more")]), 1)
                .is_err()
    );
    let revoke = |number: usize, expires| {
        Change::RevokeCredentials(Serial::new(
            Digest::hash(&number.to_le_bytes()).as_bytes(),
            expires,
        ))
    };
    for number in 0..MAX_REVOKED {
        grants.apply(revoke(number, DAY_MS), 1, 1).unwrap();
    }
    assert!(grants.apply(revoke(0, 9 * DAY_MS), 2 * DAY_MS, 1).is_none());
    grants.apply(revoke(0, 9 * DAY_MS), 3 * DAY_MS, 1).unwrap();
    assert_eq!(grants.revoked.len(), 1);
}

#[test]
fn a_suggested_command_keeps_names_as_text() {
    assert_eq!(
        Grant::new("b", Right::Work, "it's $(x)")
            .with_group("-g")
            .to_string(),
        r"b --work 'it'\''s $(x)' --group=-g"
    );
}

#[test]
fn opening_collections_takes_no_slot_of_a_prefix_and_evicts_only_its_own() {
    let mut state = registry();
    state
        .apply(
            Command::Grants(Change::Limit(
                "a/*".into(),
                Amount {
                    objects: 1,
                    ..Amount::UNLIMITED
                },
            )),
            2,
        )
        .unwrap();
    for (name, now) in ["b".to_owned()]
        .into_iter()
        .chain((0..100).map(|number| format!("a/{number}")))
        .zip(3..)
    {
        let group = Digest::from(&*name);
        state.apply(
            Command::Describe {
                group,
                description: postcard::to_allocvec(&(group, name, "map of u8")).unwrap(),
                limit: 10,
            },
            now,
        );
    }
    let kept = ["b", "a/99", "a/98"].map(|name| {
        state
            .apply(
                Command::Keep {
                    group: name.into(),
                    limit: 10,
                    needs_tombstone: false,
                },
                200,
            )
            .is_some()
    });
    assert_eq!((kept, state.descriptions.len()), ([true, true, false], 17));
}

#[test]
fn a_grant_on_a_machines_outputs_covers_the_topics_of_its_shards() {
    let mut grants = Grants::default();
    let grant = Grant::new("wallet", Right::Manage, "bank.outputs");
    grants.apply(Change::Grant(vec![grant]), 1, 0).unwrap();
    for (target, need, is_allowed) in [
        (Target::topic("bank.outputs"), Need::Read, true),
        (Target::topic("bank.outputs.0"), Need::Read, true),
        (Target::topic("bank.outputs.15"), Need::Work, true),
        (Target::topic("bank.outputs.15.dead"), Need::Manage, true),
        (Target::topic("bank.outputs.15"), Need::Write, false),
        (Target::topic("bank.outputs.old"), Need::Read, false),
        (Target::topic("bank.outputs.1.2"), Need::Read, false),
        (Target::topic("bank.payouts"), Need::Read, false),
        (Target::machine("bank.outputs.1"), Need::Read, false),
    ] {
        let verdict = grants.allows("wallet", need, &target);
        assert_eq!(verdict, is_allowed, "{need:?} on {target:?}");
    }
}
