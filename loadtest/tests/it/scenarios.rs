use serde_json::Value;

use crate::{loadtest, report, server::Server};

#[test]
fn idle_sessions_are_opened_in_steps_and_stay() {
    let server = Server::start();
    let pid = std::process::id().to_string();
    let report = report(&[
        "idle",
        "--server",
        server.address(),
        "--steps",
        "2,5",
        "--settle",
        "0.05",
        "--pid",
        &pid,
    ]);
    let steps = report["result"]["steps"].as_array().expect("a list");
    let numbers = |name: &str| steps.iter().map(|step| step[name].clone()).collect::<Vec<_>>();
    assert_eq!(numbers("sessions"), [2, 5]);
    assert_eq!(numbers("lost"), [0, 0]);
    assert!(numbers("rss_bytes_per_session").iter().all(Value::is_number));
    assert_eq!(server.logins(), 5);
}

#[test]
fn messages_reach_their_receivers_in_order() {
    let server = Server::start();
    let traffic = [
        "--pairs",
        "3",
        "--window",
        "4",
        "--warm-up",
        "0.05",
        "--duration",
        "0.3",
        "--source-addresses",
        "2",
    ];
    let report = report(&[&["messages", "--server", server.address()], &traffic[..]].concat());
    let result = &report["result"];
    assert!(result["messages"].as_u64().expect("a number") > 0);
    assert_eq!(
        (&result["misplaced"], &result["pairs"]),
        (&Value::from(0), &Value::from(3))
    );
    assert_eq!(result["server"], Value::Null, "no process was named");
    assert_eq!(server.logins(), 6);
}

const SHORT: [&str; 4] = ["--warm-up", "0.05", "--duration", "0.3"];

#[test]
fn every_subscriber_has_an_item_before_the_next() {
    let server = Server::start();
    let arguments = [
        "fanout",
        "--server",
        server.address(),
        "--subscribers",
        "7",
        "--slow",
        "2",
    ];
    let report = report(&[&arguments[..], &SHORT].concat());
    let result = &report["result"];
    let number = |name: &str| result[name].as_u64().expect("a number");
    // Some or all of the first item's may have come before it was measured.
    assert!(
        number("items") > 1 && number("notifications") >= (number("items") - 1) * 7,
        "{report}"
    );
    assert_eq!(number("misplaced"), 0);
    assert_eq!(result["last"]["count"], result["items"]);
    assert!(
        result["with_slow"]["items"].as_u64().is_some_and(|items| items > 0),
        "{report}"
    );
    assert!(result["p99_ratio"].as_f64().is_some_and(|ratio| ratio > 0.0));
    assert_eq!(server.nodes(), 0, "it tidies up");
}

#[test]
fn subscribers_are_shared_by_edges_and_processes() {
    let server = Server::start();
    let pids = format!("{0},{0}", std::process::id());
    let edges = ["--server", server.address(), "--also", server.address()];
    let sizes = ["--subscribers", "7", "--processes", "3", "--pid", &pids];
    let report = report(&[&["fanout"], &edges[..], &sizes, &SHORT].concat());
    let result = &report["result"];
    let number = |name: &str| result[name].as_u64().expect("a number");
    assert_eq!((number("edges"), number("processes")), (2, 3));
    assert!(number("items") > 0, "{report}");
    // An item may be under way at the start of the measured time, and one at its end.
    let (notifications, expected) = (number("notifications"), number("items") * 7);
    assert!(notifications.abs_diff(expected) <= 14, "{report}");
    assert_eq!(number("misplaced"), 0);
    assert_eq!(result["server"]["after"]["processes"], 2);
    assert_eq!(server.logins(), 1 + 7 + 1);
    assert_eq!(server.nodes(), 0, "it tidies up");
}

#[test]
fn what_stops_one_process_stops_all() {
    let server = Server::start();
    let nobody = ["--server", server.address(), "--also", "127.0.0.1:1"];
    let output = loadtest(&[&["fanout", "--subscribers", "4"], &nobody[..], &SHORT].concat());
    assert_eq!(output.status.code(), Some(1));
    let sentence = String::from_utf8_lossy(&output.stderr);
    assert!(
        sentence.contains("cannot log in: the server cannot be reached"),
        "{sentence}"
    );
}

#[test]
fn every_publish_is_confirmed_and_makes_a_notification() {
    let server = Server::start();
    let arguments = [
        "telemetry",
        "--server",
        server.address(),
        "--publishers",
        "5",
        "--subscribers",
        "2",
    ];
    let report = report(&[&arguments[..], &SHORT].concat());
    let result = &report["result"];
    let number = |name: &str| result[name].as_u64().expect("a number");
    assert!(number("publishes") > 0 && number("notifications") > 0, "{report}");
    assert_eq!(number("repeated"), 0);
    assert!(number("notifications_missing") <= 5, "what is under way: {report}");
    assert_eq!(server.nodes(), 0, "it tidies up");
}

#[test]
fn sensors_configurations_and_messages_go_on_at_once() {
    let server = Server::start();
    let sizes = ["--publishers", "4", "--subscribers", "3", "--pairs", "1"];
    let rates = ["--publish-every", "0.02", "--configure-every", "0.05"];
    let report = report(&[&["mixed", "--server", server.address()], &sizes[..], &rates, &SHORT].concat());
    for what in ["publishes", "configurations", "messages"] {
        assert!(
            report["result"][what].as_u64().expect("a number") > 0,
            "{what}: {report}"
        );
    }
    assert_eq!(server.nodes(), 0, "it tidies up");
}

#[test]
fn logins_are_repeated_and_their_passwords_are_not_in_the_report() {
    let server = Server::start();
    let arguments = [
        "login",
        "--server",
        server.address(),
        "--users",
        "3",
        "--concurrency",
        "2",
        "--duration",
        "0.3",
    ];
    let report = report(&[&arguments[..], &["--password-template", "p{n}"]].concat());
    let logins = report["result"]["logins"].as_u64().expect("a number");
    // Everybody has logged in once before.
    assert!(logins > 0 && server.logins() as u64 >= logins + 3, "{report}");
    assert!(!report["arguments"].to_string().contains("p{n}"));
}

#[test]
fn logins_with_contacts_go_on_until_all_of_them_show() {
    let server = Server::start();
    let arguments = [
        "login",
        "--server",
        server.address(),
        "--users",
        "5",
        "--contacts",
        "3",
        "--concurrency",
        "2",
        "--duration",
        "0.3",
    ];
    // The second time they are contacts already.
    for _ in 0..2 {
        let report = report(&arguments);
        let result = &report["result"];
        assert!(result["logins"].as_u64().expect("a number") > 0, "{report}");
        assert_eq!(result["contacts"], 3);
    }
}

#[test]
fn all_who_lost_their_connection_come_back_also_when_told_to_wait() {
    let server = Server::start_and_put_off(5..8);
    let arguments = [
        "storm",
        "--server",
        server.address(),
        "--sessions",
        "5",
        "--settle",
        "0",
    ];
    let report = report(&arguments);
    let result = &report["result"];
    assert_eq!(
        (&result["back"], &result["resumed"]),
        (&5.into(), &5.into()),
        "{report}"
    );
    assert_eq!(result["until_back"]["count"], 5);
    let put_off = result["put_off"].as_u64().expect("a number");
    assert!((1..=3).contains(&put_off), "{report}");
    assert_eq!(result["put_off_and_back"], put_off);
    assert_eq!(result["errors"], serde_json::json!({}));
}

#[test]
fn devices_come_back_with_a_new_session_and_their_password() {
    let server = Server::start();
    let arguments = [
        "storm",
        "--server",
        server.address(),
        "--sessions",
        "3",
        "--settle",
        "0",
    ];
    let report = report(&[&arguments[..], &["--return", "scram", "--spread", "0.1"]].concat());
    let result = &report["result"];
    assert_eq!(
        (&result["back"], &result["resumed"]),
        (&3.into(), &0.into()),
        "{report}"
    );
    assert_eq!(server.logins(), 6);
}

#[test]
fn tokens_without_tls_are_refused() {
    let output = loadtest(&["storm", "--server", "127.0.0.1:1", "--return", "fast"]);
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn messages_go_on_while_others_attack() {
    let server = Server::start();
    let few = [
        "--pairs",
        "2",
        "--strangers",
        "3",
        "--slow-readers",
        "1",
        "--oversized",
        "1",
        "--guessers",
        "1",
    ];
    let report = report(
        &[
            &[
                "hostile",
                "--server",
                server.address(),
                "--only",
                "slow-readers,guessers",
            ],
            &few[..],
            &["--warm-up", "0.05", "--duration", "1"],
        ]
        .concat(),
    );
    let result = &report["result"];
    for half in ["alone", "attacked"] {
        assert!(
            result[half]["messages"].as_u64().expect("a number") > 0,
            "{half}: {report}"
        );
    }
    assert!(result["p99_ratio"].as_f64().expect("a number") > 0.0);
    let attackers = result["attackers"].as_object().expect("an object");
    assert_eq!(
        attackers.keys().collect::<Vec<_>>(),
        ["slow readers", "wrong passwords"]
    );
}

#[test]
fn more_contacts_than_users_are_refused() {
    let output = loadtest(&["login", "--server", "127.0.0.1:1", "--users", "2", "--contacts", "3"]);
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn a_wrong_password_is_an_error_that_names_the_account() {
    let server = Server::start();
    let arguments = [
        "idle",
        "--server",
        server.address(),
        "--steps",
        "1",
        "--first-user",
        "7",
    ];
    let output = loadtest(&[&arguments[..], &["--password-template", "wrong"]].concat());
    assert_eq!(output.status.code(), Some(1));
    assert!(output.stdout.is_empty());
    let sentence = String::from_utf8_lossy(&output.stderr);
    assert!(sentence.contains("u7 cannot log in: not authenticated"), "{sentence}");
}

#[test]
fn a_server_that_is_not_there_is_an_error_and_a_sentence() {
    let output = loadtest(&["login", "--server", "127.0.0.1:1", "--users", "1"]);
    assert_eq!(output.status.code(), Some(1));
    let sentence = String::from_utf8_lossy(&output.stderr);
    assert!(
        sentence.contains("u0 cannot log in: the server cannot be reached"),
        "{sentence}"
    );
}

#[test]
fn steps_that_do_not_ascend_are_refused() {
    let output = loadtest(&["idle", "--server", "127.0.0.1:1", "--steps", "5,2"]);
    assert_eq!(output.status.code(), Some(1));
}
