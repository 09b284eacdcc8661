//! Repeated claims and settlements, alike for everything that has a lease.

use {
    super::{
        super::credentials::save, Api, Response, access::as_holder, gateway, machines::Host, single,
    },
    serde_json::{Value, json},
    std::thread,
};

/// A kind of lease.
struct Leased {
    /// The request that adds a job, up to a number. A lock has none.
    fill: Option<&'static str>,
    claim: &'static str,
    verdicts: &'static [&'static str],
}

const OF_JOBS: &[&str] = &["done", "retry", "release", "reject"];
const KINDS: [Leased; 4] = [
    Leased {
        fill: Some("POST /topic/items?name=NAME&key="),
        claim: "POST /topic/claims?name=NAME&group=g",
        verdicts: OF_JOBS,
    },
    Leased {
        fill: Some("PUT /queue/job?name=NAME&key="),
        claim: "POST /queue/claims?name=NAME",
        verdicts: OF_JOBS,
    },
    Leased {
        fill: None,
        claim: "POST /lock/claims?name=NAME",
        verdicts: &["release"],
    },
    Leased {
        fill: None,
        claim: "POST /lock/claims?name=NAME&key=k",
        verdicts: &["release"],
    },
];

fn keyed(api: &Api, key: &str) -> Api {
    api.with(&format!("Idempotency-Key: {key}"))
}

impl Leased {
    fn fill(&self, api: &Api, name: &str, number: u32) {
        if let Some(fill) = self.fill {
            let line = format!("{}{number}", fill.replace("NAME", name));
            api.send(&line, number).ok();
        }
    }

    fn claim(&self, api: &Api, name: &str, wait_ms: u32) -> Response {
        let claim = self.claim.replace("NAME", name);
        api.ask(&format!("{claim}&lease_ms=600000&wait_ms={wait_ms}"))
    }
}

fn settle(api: &Api, verdict: &str, claimed: &Value) -> Response {
    let mut body = json!({ "lease": claimed["lease"] });
    if verdict == "reject" {
        body["error"] = "unfit".into();
    }
    api.send(&format!("POST /leases/{verdict}"), body)
}

/// Returns what identifies a lease, and must be the same in a repeat.
fn grant(claimed: &Value) -> [&Value; 4] {
    assert!(claimed["lease"].is_string(), "{claimed}");
    ["lease", "value", "attempt", "fence"].map(|member| &claimed[member])
}

// Guarantees: W1
#[test]
fn a_repeated_claim_gets_the_first_lease_and_a_repeated_verdict_the_first_answer() {
    let (shell, _server, first) = single();
    let (_gateway, second) = gateway(&shell, "");
    for (kind, &name) in KINDS
        .iter()
        .flat_map(|kind| kind.verdicts.iter().map(move |name| (kind, name)))
    {
        let (own, repeat) = (keyed(&first, "a"), keyed(&second, "a"));
        for number in 1..=2 {
            kind.fill(&first, name, number);
        }
        let claimed = kind.claim(&own, name, 60_000).ok();
        for wait_ms in [0, 60_000] {
            assert_eq!(
                grant(&kind.claim(&repeat, name, wait_ms).ok()),
                grant(&claimed)
            );
        }

        // The claim's key serves its verdict too.
        settle(&own, "renew", &claimed).ok();
        settle(&own, name, &claimed).ok();
        settle(&repeat, name, &claimed).ok();
        settle(&repeat, "renew", &claimed).refused(409, "settled");
        settle(&keyed(&second, "b"), name, &claimed).refused(409, "settled");

        let late = kind.claim(&repeat, name, 0);
        assert_eq!(
            (late.status, &late.json["type"], &late.json["has_run"]),
            (409, &json!("urn:mosaik:lease-lost"), &json!(true)),
            "{}: {late:?}",
            kind.claim
        );
        // No repeat has taken anything, and none disturbs the next holder.
        let next = kind.claim(&keyed(&second, "c"), name, 60_000).ok();
        assert_ne!(next["lease"], claimed["lease"]);
        settle(&repeat, name, &claimed).ok();
        settle(&first, "renew", &next).ok();
    }
}

// Guarantees: W1
#[test]
fn waiting_claims_with_one_key_share_a_lease_and_a_failed_claim_leaves_its_key_unused() {
    let (shell, _server, first) = single();
    let (_gateway, second) = gateway(&shell, "");
    for kind in &KINDS {
        kind.fill(&first, "work", 1);
        let held = kind.claim(&first, "work", 60_000).ok();
        let twins = [keyed(&first, "a"), keyed(&second, "a")];
        for wait_ms in [0, 100] {
            let status = kind.claim(&twins[0], "work", wait_ms).status;
            assert_eq!(status, if kind.fill.is_some() { 204 } else { 409 });
        }
        let [one, other] = thread::scope(|scope| {
            let claims = twins
                .each_ref()
                .map(|api| scope.spawn(|| kind.claim(api, "work", 60_000).ok()));
            kind.fill(&first, "work", 2);
            settle(&first, "release", &held).ok();
            claims.map(|claim| claim.join().unwrap())
        });
        assert_eq!(grant(&one), grant(&other), "{}", kind.claim);
        let rest = kind.claim(&first, "work", 0);
        assert_eq!(rest.status, if kind.fill.is_some() { 200 } else { 409 });
        settle(&second, "renew", &one).ok();
    }
}

// Guarantees: W1
#[test]
fn a_key_holds_for_all_tokens_of_a_service_and_for_no_other_service() {
    let host = Host::start();
    let [one, again, other] = ["one", "one", "other"].map(|service| {
        save(
            &host.shell,
            service,
            &format!("credentials issue root --service {service}"),
        );
        let grant = format!("grant % {service} --manage work");
        host.shell.output(&host.line("admin", &grant));
        keyed(&as_holder(&host.api, &host.shell, service), "a")
    });
    let admin = as_holder(&host.api, &host.shell, "admin");
    for kind in &KINDS {
        kind.fill(&admin, "work", 1);
        let claimed = kind.claim(&one, "work", 60_000).ok();
        assert_eq!(grant(&kind.claim(&again, "work", 0).ok()), grant(&claimed));
        let status = kind.claim(&other, "work", 0).status;
        assert_eq!(status, if kind.fill.is_some() { 204 } else { 409 });
    }
}
