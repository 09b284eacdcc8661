//! `mosaik attest` on evidence of real machines.

use {
    serde_json::Value,
    std::{
        path::Path,
        process::{Command, Output},
    },
    testkit::vectors::{file, tdx_sample},
};

/// A Unix time at which the quote is valid.
const VALID_AT: &str = "1752919234";

fn text(path: &Path) -> &str {
    path.to_str().expect("the path is UTF-8")
}

fn attest(arguments: &[&str]) -> Output {
    let mut tool = Command::new(env!("CARGO_BIN_EXE_mosaik"));
    tool.arg("attest")
        .args(arguments)
        // Keeps the tool from contacting a vendor.
        .env("MOSAIK_PRESET", "local")
        .env_remove("MOSAIK_KDS_URL")
        .output()
        .expect("the tool runs")
}

fn json(arguments: &[&str]) -> Value {
    let output = attest(&[arguments, &["--json"]].concat());
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("it writes JSON")
}

#[test]
fn event_log_registers_match_the_quote() {
    let quote = file("attestation/tdx-quote-with-log.bin");
    let log = file("attestation/tdx-event-log.json");
    let quote = json(&["inspect", text(&quote)]);
    let log = json(&["measure", "--event-log", text(&log)]);
    for register in ["rtmr0", "rtmr1", "rtmr2", "rtmr3"] {
        assert!(log[register].is_string());
        assert_eq!(log[register], quote[register]);
    }
}

#[test]
fn a_quote_verifies_until_its_collateral_expires() {
    let [quote, collateral] = ["tdx_quote", "tdx_quote_collateral.json"].map(tdx_sample);
    let verify = ["verify", text(&quote), "--collateral", text(&collateral)];
    let verdict = json(&[&verify[..], &["--at", VALID_AT]].concat());
    assert_eq!(verdict["genuine"], true);
    assert_eq!(verdict["family"], "b0c06f000000");
    let now = attest(&verify);
    assert_eq!(now.status.code(), Some(1));
    let why = String::from_utf8_lossy(&now.stderr);
    assert!(
        why.contains("the collateral expired at 2025-07-19"),
        "{why}"
    );
}

#[test]
fn measuring_a_kernel_requires_a_host_profile() {
    let output = attest(&["measure", "--kernel", "vmlinuz", "--initrd", "files"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("--profile"));
}

#[test]
fn a_cca_token_verifies_only_with_its_platforms_key() {
    let [token, keys, quote] = [
        "cca-2023-profile.cbor",
        "cca-platform-key.json",
        "tdx-quote-with-log.bin",
    ]
    .map(|it| file(&format!("attestation/{it}")));
    let shown = json(&["inspect", text(&token)]);
    assert!(shown["measurement"].is_string() && shown["genuine"].is_null());
    assert_eq!(
        json(&["verify", text(&token), "--platform-keys", text(&keys)])["genuine"],
        true
    );
    let directory = testkit::TempDir::new("cca");
    let keys = directory.file("keys");
    for (evidence, content, cause) in [
        (&token, "\u{feff}[]\r\n", "not among the trusted"),
        (&token, "```json\n[]", "Markdown fence"),
        (&token, "{}", "entry 1 needs"),
        (&quote, "[]", "only to CCA tokens"),
    ] {
        std::fs::write(&keys, content).unwrap();
        let output = attest(&["verify", text(evidence), "--platform-keys", text(&keys)]);
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(cause),
            "{output:?}"
        );
    }
}

mod snp {
    use {
        super::{attest, json, text},
        mosaik::tee::{
            KeyOrigin, Platform,
            snp::{Statement, Ticket},
        },
        std::{fs, time::SystemTime},
        testkit::{
            TempDir,
            vectors::snp_evidence,
            web::{WebServer, response},
        },
    };

    const REPORT_BYTES: usize = 1184;
    const WITHOUT_LIST: &str = "--allow-revoked-authorities";

    fn fails(arguments: &[&str], cause: &str) {
        let output = attest(arguments);
        let why = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && why.contains(cause),
            "{cause}: {output:?}"
        );
    }

    #[test]
    fn a_report_verifies_with_an_attached_fetched_or_saved_certificate() {
        let (directory, evidence) = (TempDir::new("snp"), snp_evidence());
        let [whole, report, saved] =
            ["whole", "report", "vcek.der"].map(|name| directory.file(name));
        fs::write(&whole, &evidence).unwrap();
        fs::write(&report, &evidence[..REPORT_BYTES]).unwrap();
        let [whole, report, saved] = [&whole, &report, &saved].map(|path| text(path));
        let mut pause = Some(response("429 Too Many Requests\r\nRetry-After: 0", b""));
        let found = response("200 OK", &evidence[REPORT_BYTES..]);
        let server = WebServer::start(move |_| pause.take().unwrap_or_else(|| found.clone()));
        let url = server.url();

        let shown = json(&["inspect", report]);
        assert_eq!(shown["product"], "Milan or Genoa");
        json(&["certificate", report, "--server", &url, "--output", saved]);
        for source in [
            &[whole][..],
            &[report, "--certificate", saved],
            &[report, "--server", &url],
        ] {
            let verify = [
                "verify",
                "--at",
                super::VALID_AT,
                "--any-firmware",
                WITHOUT_LIST,
            ];
            let verdict = json(&[&verify, source].concat());
            assert_eq!(verdict["genuine"], true);
            assert_eq!(verdict["product"], "Milan");
            for field in ["measurement", "processor", "microcode"] {
                assert!(
                    !shown[field].is_null() && verdict[field] == shown[field],
                    "{field}"
                );
            }
        }
        assert_eq!(server.requests().len(), 3);
        let verify = |option| {
            [
                "verify",
                whole,
                "--at",
                super::VALID_AT,
                WITHOUT_LIST,
                option,
            ]
        };
        assert_eq!(json(&verify("--min-firmware=3.0.8.115"))["genuine"], true);
        for (option, cause) in [
            ("--json", "pass --min-firmware or --any-firmware"),
            ("--min-firmware=3.0.8.116", "lacks security updates"),
            ("--min-firmware=0.0.0.0", "pass --any-firmware"),
            ("--min-firmware=3.0.8", "four numbers"),
        ] {
            fails(&verify(option), cause);
        }
        fails(&["verify", report], "MOSAIK_KDS_URL");
        fails(&["verify", report, "--certificate", report], "PEM or DER");
        fails(
            &["verify", whole, "--vlek-authority", saved],
            "authority for VLEKs",
        );
        fails(&["verify", whole, "--collateral", saved], "only to TDX");
        let quote = testkit::vectors::tdx_sample("tdx_quote");
        fails(&["verify", text(&quote)], "--collateral");
        fails(
            &["verify", text(&quote), "--certificate", saved],
            "only to SEV-SNP",
        );
        fails(&["verify", whole, "--at", "0"], "not valid at this time");
    }

    #[test]
    fn a_report_needs_amds_revocation_list_or_a_waiver() {
        let directory = TempDir::new("snp");
        let (report, list) = (directory.file("report"), directory.file("list"));
        fs::write(&report, snp_evidence()).unwrap();
        fs::write(
            &list,
            include_bytes!("../../attest/tests/data/snp-test-empty.crl"),
        )
        .unwrap();
        let (report, list) = (text(&report), text(&list));
        let verify = ["verify", report, "--at", super::VALID_AT, "--any-firmware"];
        for (options, code, cause) in [
            (&[][..], 2, "pass --revocation-list"),
            (&[WITHOUT_LIST], 0, ""),
            (&["--revocation-list", list], 1, "another authority"),
            (&["--revocation-list", report], 1, "not a DER"),
            (
                &["--revocation-list", list, WITHOUT_LIST],
                2,
                "cannot be used with",
            ),
        ] {
            let output = attest(&[&verify, options].concat());
            let why = String::from_utf8_lossy(&output.stderr);
            assert!(
                output.status.code() == Some(code) && why.contains(cause),
                "{options:?}: {output:?}"
            );
        }
    }

    #[test]
    fn unusable_reports_and_tickets_are_explained() {
        let (directory, evidence) = (TempDir::new("snp"), snp_evidence());
        let file = directory.file("evidence");
        let changed = |at: usize, value| {
            let mut evidence = evidence.clone();
            evidence[at] = value;
            evidence
        };
        let now = SystemTime::now().into();
        let statement = Statement::new([0; 32], "a".into(), now, now, now, KeyOrigin::Provided);
        let ticket = Ticket::new(Platform::Snp, statement, evidence.clone()).unwrap();
        for (content, cause) in [
            (evidence[..1000].to_vec(), "too short"),
            (changed(0, 9), "unknown version"),
            (changed(0x48, 4), "--vlek-authority"),
            (changed(0x90, !evidence[0x90]), "signature"),
            (ticket.encode(), "does not cover"),
        ] {
            fs::write(&file, content).unwrap();
            fails(&["verify", text(&file), "--at", super::VALID_AT], cause);
        }
    }

    #[test]
    fn a_ticket_shows_its_statement() {
        let (directory, mut evidence) = (TempDir::new("snp"), snp_evidence());
        let (peer, now) = (
            mosaik::SecretKey::generate().public(),
            SystemTime::now().into(),
        );
        let statement = Statement::new(
            *peer.as_bytes(),
            "a".into(),
            now,
            now,
            now,
            KeyOrigin::Provided,
        );
        evidence[0x50..0x90].copy_from_slice(&statement.report_data(Platform::Snp));
        let ticket = Ticket::new(Platform::Snp, statement, evidence).unwrap();
        let file = directory.file("ticket");
        fs::write(&file, ticket.encode()).unwrap();
        let shown = json(&["inspect", text(&file)]);
        assert_eq!(shown["peer"], peer.to_string());
        assert_eq!(shown["certificate"], true);
    }
}
