//! The bike rental of `make bikes`, which checks each of its steps, and its page.

use heronry_loadtest::bikes::{self, BikesOptions};
use serde_json::Value;

use crate::{load::http, process::Place};

#[tokio::test(flavor = "multi_thread")]
async fn bikes_are_rented_controlled_and_on_the_map() {
    let place = Place::new();
    let listeners = [("mqtt", 8883), ("coap", 5684)];
    let [mqtt, coap] = listeners.map(|(name, port)| format!("--set=gateway.{name}.listen_tls={}:{port}", place.ip));
    let accounts = ["--set=registration.signed=true", "--set=auth.mechanisms=SCRAM-SHA-256"];
    let place = place.with(&accounts).with(&[&mqtt, &coap]);
    let _broker = place.start();
    let secret = place.run(&["key", "add", "bikes", "--quota", "100"]).ok().stdout;
    let options = BikesOptions {
        server: (place.ip, 5222).into(),
        mqtt: Some((place.ip, 8883).into()),
        coap: Some((place.ip, 5684).into()),
        ca: place.data().join("tls/self-signed.pem"),
        secret: secret.trim().to_owned(),
        bikes: 25,
        report_seconds: 2,
        listen: (place.ip, 8080).into(),
        once: true,
    };
    bikes::run(&options).await.unwrap();
    let state: Value = serde_json::from_str(&http(options.listen, "GET /state", "").await).unwrap();
    assert_eq!(state["bikes"].as_array().unwrap().len(), 25);
    assert_eq!(state["bikes"][0]["values"]["Assistance"], 3.0);
}
