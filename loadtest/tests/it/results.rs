use std::{fs, path::PathBuf};

use heronry_loadtest::run::outcome::{FORMAT, Outcome, Second};

use crate::loadtest;

fn file(name: &str) -> String {
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("{}-{name}", std::process::id()));
    path.display().to_string()
}

/// A result as JSON: one second with 70 deliveries.
fn result(name: &str, label: &str, part: (u32, u32)) -> String {
    let mut run = Outcome {
        format: FORMAT,
        name: name.into(),
        label: label.into(),
        part,
        passed: true,
        ..Outcome::default()
    };
    run.totals.counts.delivered = 70;
    run.series.push(Second {
        at: 1.0,
        seconds: 1.0,
        counts: run.totals.counts,
        ..Second::default()
    });
    serde_json::to_string(&run).expect("JSON")
}

#[test]
fn runs_are_compared_in_a_table_and_in_a_page_that_loads_nothing() {
    let [a, b, page] = ["a.json", "b.json", "both.html"].map(file);
    fs::write(&a, result("meters", "<script>", (0, 1))).expect("a file");
    fs::write(&b, result("bikes", "other", (0, 1))).expect("a file");
    let output = loadtest(&["compare", &a, &b, "--out", &page]);
    let table = String::from_utf8_lossy(&output.stdout);
    assert!(
        table.contains("<script> and other had different scenarios"),
        "{output:?}"
    );
    let html = fs::read_to_string(&page).expect("the page");
    assert_eq!(html.matches("<polyline").count(), 2, "{html}");
    for absent in ["<script", "src=", "href=", "url("] {
        assert!(!html.contains(absent), "{absent} is in {html}");
    }
}

#[test]
fn the_logs_of_pods_are_merged() {
    let [log, sum] = ["pods.log", "sum.json"].map(file);
    let [first, second] = [0, 1].map(|part| result("meters", "", (part, 2)));
    fs::write(
        &log,
        format!("\u{feff}{first}\nheronry-loadtest: missed: something\n{second}\n"),
    )
    .expect("a file");
    let output = loadtest(&["merge", &log, "--json", &sum]);
    assert!(output.status.success(), "{output:?}");
    let sum: Outcome = serde_json::from_slice(&fs::read(&sum).expect("the sum")).expect("a result");
    assert_eq!(
        (sum.totals.counts.delivered, sum.series[0].counts.delivered),
        (140, 140)
    );
}

#[test]
fn a_file_that_is_no_result_gets_one_sentence() {
    let path = file("other.json");
    fs::write(&path, "{}").expect("a file");
    let output = loadtest(&["compare", &path]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(2) && said.lines().count() == 1,
        "{output:?}"
    );
    assert!(said.contains("other.json is not what `run --json` writes"), "{said}");
}
