//! Tests parsing revocation lists and checking tokens against them.

use {
    chrono::{DateTime, Utc},
    mosaik_jwt::{
        Claims, EdDsaSigningKey, Jwt, MAX_REVOCATIONS, Refusal, Revocation, Revocations,
        RevocationsError, Revoked, SigningKey, sign,
    },
    serde_json::{Map, json},
};

const PEER: [u8; 32] = [7; 32];

fn at(seconds: i64) -> DateTime<Utc> {
    DateTime::from_timestamp(1_800_000_000 + seconds, 0).expect("a time")
}

#[test]
fn lists_may_have_comments_a_bom_and_crlf() {
    let peer = "07".repeat(32);
    let text = format!(
        "\u{feff}# Left in November\r\n\r\npeer {peer}\r\n  token  a b  \r\n\
         processor 0Aff issued before 2027-01-15T08:00:00Z\n\
         issuer the old office issued before 2027-01-15T09:00:00+01:00"
    );
    let read = Revocations::parse(&text).expect("a list");
    let expected = [
        Revocation::of(Revoked::Peer(PEER)),
        Revocation::of(Revoked::Token("a b".into())),
        Revocation::of(Revoked::Processor("0aff".into())).issued_before(at(0)),
        Revocation::of(Revoked::Issuer("the old office".into())).issued_before(at(0)),
    ];
    assert_eq!(read, expected);
    let written: Vec<_> = read.iter().map(ToString::to_string).collect();
    assert_eq!(Revocations::parse(&written.join("\n")), Ok(read));
    assert_eq!(Revocations::parse(""), Ok(vec![]));
}

#[test]
fn an_invalid_line_is_reported_by_number() {
    for wrong in [
        "token",
        "peer 1234",
        "everybody else",
        "processor EPYC",
        "issuer a issued before tomorrow",
        "issuer a issued before 9999-12-31T23:59:59-01:00",
        "issuer a isued before 2026-12-31T23:59:59Z",
        "issuer a before 2026-12-31T23:59:59Z",
        "issuer a 2026-12-31T23:59:59Z",
        "token 7f3a # left",
        "token 7f3a\t#left",
        "token 7f3a,",
    ] {
        let refused = Revocations::parse(&format!("token 1\n\n{wrong}\ntoken 2"));
        let Err(RevocationsError::Line { line, .. }) = refused else {
            panic!("{wrong}: {refused:?}");
        };
        assert_eq!(line, 3, "{wrong}");
    }
    let many = "token 1\n".repeat(MAX_REVOCATIONS + 1);
    let refused = Revocations::parse(&many);
    assert_eq!(refused, Err(RevocationsError::TooMany(MAX_REVOCATIONS + 1)));
}

#[test]
fn an_issuers_url_is_revoked_with_and_without_a_final_slash() {
    let urls = ["https://login.example.com", "https://login.example.com/"];
    for listed in urls {
        let revocations = Revocations::new();
        assert!(revocations.add(Revocation::of(Revoked::Issuer(listed.into()))));
        let is_revoked = |url: &str| {
            revocations
                .check(&Revoked::Issuer(url.into()), None)
                .is_err()
        };
        assert_eq!(urls.map(is_revoked), [true; 2], "{listed}");
        assert!(!is_revoked("https://login.example.com/other"));
    }
}

#[test]
fn a_typographic_dash_is_rejected_or_else_read_as_a_hyphen() {
    for dash in ['‐', '‑', '‒', '–', '—', '−'] {
        let line = format!("token a{dash}1");
        let read = Revocations::parse(&line);
        assert!(matches!(read, Err(RevocationsError::Line { line: 1, .. })));
        let meant = Revocation::of(Revoked::Token("a-1".into()));
        assert!(Revocations::parse_lossy(&line).contains(&meant), "{line}");
    }
}

/// Returns whether `list` revokes the token `a1` or its issuer `office`.
fn revokes(list: Vec<Revocation>) -> bool {
    let revocations = Revocations::new();
    revocations.replace(list).expect("a few");
    let targets = [
        Revoked::Token("a1".into()),
        Revoked::Issuer("office".into()),
    ];
    targets
        .iter()
        .any(|what| revocations.check(what, Some(at(0))).is_err())
}

#[test]
fn a_line_as_people_type_it_revokes_or_is_rejected_with_its_number() {
    let accepted = [
        "token \"a1\"",
        "Token\tA1",
        "token\u{a0}a1\u{a0}",
        "\u{feff}token a1",
        "token b2 a1",
        "token \"b2, a1\"",
        "token a1 issued before 2099-01-01 00:00:00Z",
        "ISSUER \"office\"  Issued  Before  2099-01-01t00:00:00.5+01:00",
    ];
    let rejected = [
        "token 'a1'",
        "token “a1”",
        "token `a1`",
        "token <a1>",
        "token \"a1",
        "token a1, b2",
        "token b2;a1",
        "token \"b2\", \"a1\"",
        "token a1\u{200b}",
        "token a1\0",
        "token: a1",
        "token a1 token b2",
        "issuer office issued before 1 Jan 2099",
        "issuer office issued before 01/02/2099",
        "issuer office issued before 2099-01-01",
        "issuer office issued before 2099-01-01 00:00:00",
        "issuer office issued before",
        "issuer office issued-before 2099-01-01T00:00:00Z",
        "issuer office until tomorrow",
        "issuer office 1 Jan 2099",
        "issuer office // left",
        "issuer office - left",
        "issuer office (left)",
        "issuer office\tleft",
        "issuer office https://login.example",
    ];
    let meaningless = [
        "token a*",
        "token a…",
        "token a1.",
        "token \"\"",
        "token eyJhbGciOiJub25lIn0.e30.AA",
        "token issued before 2099-01-01T00:00:00Z",
        "\"token a1\"",
    ];
    for end in ["\n", "\r\n", "\r", "\u{2028}"] {
        let file = |line| ["# Lost", "", line, "token other", ""].join(end);
        for line in accepted {
            assert!(
                revokes(Revocations::parse(&file(line)).expect(line)),
                "{line:?}"
            );
        }
        for line in rejected.into_iter().chain(meaningless) {
            let read = Revocations::parse(&file(line));
            assert!(
                matches!(read, Err(RevocationsError::Line { line: 3, .. })),
                "{line:?}: {read:?}"
            );
            assert!(line.parse::<Revocation>().is_err(), "{line:?}");
        }
        for line in accepted.into_iter().chain(rejected) {
            assert!(revokes(Revocations::parse_lossy(&file(line))), "{line:?}");
        }
    }
    let others = "token a12\nissuer old office\nissuer https://office/#a\ntoken auth0|a1\nissuer Bob's office & Co.";
    assert!(!revokes(Revocations::parse(others).expect("plain names")));
}

#[test]
fn removing_a_list_of_ids_restores_each_of_them() {
    let (list, ids) = (Revocations::new(), Revoked::Token("a1 b2".into()));
    let is_good = |id: &str| list.check(&Revoked::Token(id.into()), Some(at(0))).is_ok();
    assert!(list.add(Revocation::of(Revoked::Token("b2 c3".into()))));
    assert!(list.add(Revocation::of(ids.clone())) && !is_good("a1"));
    assert!(list.add(Revocation::of(ids.clone()).issued_before(at(0))) && is_good("a1"));
    assert!(list.add(Revocation::of(ids.clone())) && list.remove(&ids));
    assert!(is_good("a1") && !is_good("b2"));
}

proptest::proptest! {
    #[test]
    fn every_visible_name_can_be_written_and_read_back(
        parts in proptest::collection::vec(
            proptest::sample::select(vec!["a", " ", "\t", "\"", "'", ",", "#", "*", ":", "issued", "before", "2026"]),
            1..8,
        ),
        has_time: bool,
    ) {
        let name = parts.concat();
        proptest::prop_assume!(!name.trim().is_empty());
        for what in [Revoked::Token(name.clone()), Revoked::Issuer(name)] {
            let revocation = Revocation { what, issued_before: has_time.then(|| at(0)) };
            assert_eq!(Revocations::parse(&revocation.to_string()), Ok(vec![revocation]));
        }
    }
}

#[test]
fn revocation_rejects_a_token_but_not_later_ones() {
    let key = EdDsaSigningKey::random();
    let secret = SigningKey::from(key.clone());
    let token = |issued: Option<i64>| {
        let claims = json!({
            "iss": "office", "jti": "one", "exp": at(600).timestamp(),
            "iat": issued.map(|issued| at(issued).timestamp()), "cnf": Claims::confirmation(&PEER),
        });
        let mut claims: Map<_, _> = claims.as_object().expect("claims").clone();
        claims.retain(|_, value| !value.is_null());
        sign(&secret, &claims)
    };
    let list = Revocations::new();
    let policy = Jwt::with_key(key.verifying_key()).with_revocations(list.clone());
    let is_good = |issued| match policy.check(token(issued).as_bytes(), &PEER, at(100)) {
        Ok(_) => true,
        Err(Refusal::Revoked(_)) => false,
        Err(other) => panic!("{other}"),
    };
    assert!(is_good(Some(0)) && is_good(None));
    for what in [
        Revoked::Token("one".into()),
        Revoked::Peer(PEER),
        Revoked::Issuer("office".into()),
    ] {
        let revocation = Revocation::of(what.clone());
        let before = policy.changes().count();
        assert!(list.add(revocation.clone()));
        assert!(!is_good(Some(0)) && !is_good(Some(50)) && !is_good(None));
        assert!(list.add(revocation.clone().issued_before(at(50))));
        assert!(!is_good(Some(49)) && is_good(Some(50)) && !is_good(None));
        // If two revocations have the same target, the one that revokes more tickets applies.
        let earlier = revocation.clone().issued_before(at(10));
        let later = revocation.clone().issued_before(at(50));
        list.replace([earlier.clone(), later]).expect("two");
        assert!(!is_good(Some(49)) && is_good(Some(50)));
        list.replace([earlier, revocation]).expect("two");
        assert!(!is_good(Some(50)));
        assert!(list.remove(&what) && !list.remove(&what) && list.is_empty());
        assert!(is_good(Some(0)));
        assert_eq!(
            policy.changes().count(),
            before + 5,
            "those who rely on it are told"
        );
    }
    list.refuse_all("the list cannot be read");
    assert!(!is_good(Some(0)));
    list.replace([]).expect("none");
    assert!(is_good(Some(0)));
    // Revocations do not affect the policy's signature, so nodes can update them independently.
    let without = Jwt::with_key(key.verifying_key());
    assert_eq!(without.signature(), policy.signature());
}
