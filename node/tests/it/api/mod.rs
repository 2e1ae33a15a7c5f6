//! The admin API of a running broker, as curl sees it.

mod commands;
mod frame;
mod grpc;
mod routes;
mod standing;
mod streams;
mod things;
mod trust;

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};

use crate::process::{Place, ended};

/// A caller of the broker at a place.
struct Api<'p> {
    place: &'p Place,
    key: String,
}

#[derive(Debug)]
struct Answer {
    status: u16,
    media_type: String,
    text: String,
}

impl<'p> Api<'p> {
    fn of(place: &'p Place) -> Self {
        let key = place.token();
        Self { place, key }
    }

    /// A caller with a new key.
    fn with_key(&self, key: Value) -> Self {
        let added = self.send("POST /api-keys", key).json(201);
        let key = added["secret"].as_str().unwrap().to_owned();
        Self { key, ..*self }
    }

    /// `route` is a method and a path below `/api/v1`; files are in the place's directory.
    fn curl(&self, route: &str, arguments: &[&str]) -> Answer {
        let (method, path) = route.split_once(' ').unwrap();
        let mut curl = Command::new("curl");
        curl.args([
            "-sSg",
            "--noproxy",
            "*",
            "-X",
            method,
            "-w",
            "\n%{http_code} %{content_type}",
        ])
        .args(["-H", &format!("Authorization: Bearer {}", self.key)])
        // After a second, curl would send a large body that is being refused, and fail on the closed connection.
        .args(["--expect100-timeout", "60"])
        .args(arguments)
        .arg(format!("http://{}:5280/api/v1{path}", self.place.ip))
        .current_dir(self.place.directory.path());
        let output = ended(curl.output().unwrap()).ok().stdout;
        let (text, facts) = output.rsplit_once('\n').unwrap();
        Answer {
            status: facts[..3].parse().unwrap(),
            media_type: facts[4..].to_owned(),
            text: text.to_owned(),
        }
    }

    fn ask(&self, route: &str) -> Answer {
        self.curl(route, &[])
    }

    fn get(&self, path: &str) -> Value {
        self.ask(&format!("GET {path}")).json(200)
    }

    fn send(&self, route: &str, body: impl Into<Value>) -> Answer {
        self.upload(route, "application/json", body.into().to_string())
    }

    fn upload(&self, route: &str, media_type: &str, body: impl AsRef<[u8]>) -> Answer {
        fs::write(self.place.directory.path().join("body"), body).unwrap();
        self.curl(
            route,
            &["-H", &format!("Content-Type: {media_type}"), "--data-binary", "@body"],
        )
    }

    /// One field of all items of a list, sorted, from pages of two.
    fn all(&self, path: &str, field: &str) -> Vec<String> {
        let (mut all, mut cursor) = (Vec::new(), json!(""));
        let separator = if path.contains('?') { '&' } else { '?' };
        while let Some(next) = cursor.as_str() {
            let page = self.get(&format!("{path}{separator}limit=2&cursor={next}"));
            let items = page["items"].as_array().unwrap();
            assert!(items.len() <= 2, "{page}");
            all.extend(items.iter().map(|item| item[field].as_str().unwrap().to_owned()));
            cursor = page["next"].clone();
        }
        all.sort();
        all
    }
}

impl Answer {
    /// The body of an answer with this status; null when it has none.
    #[track_caller]
    fn json(&self, status: u16) -> Value {
        assert_eq!(self.status, status, "{self:?}");
        serde_json::from_str(&self.text).unwrap_or_default()
    }

    /// Checks that it is a problem with this status, whose detail has these words.
    #[track_caller]
    fn problem(&self, status: u16, words: &str) {
        let problem = self.json(status);
        assert_eq!(
            (&*self.media_type, &problem["status"]),
            ("application/problem+json", &json!(status))
        );
        assert!(problem["detail"].as_str().unwrap().contains(words), "{problem}");
    }

    /// The data of the events of a stream that has come to its end.
    #[track_caller]
    fn events(&self) -> Vec<Value> {
        let events = self.text.strip_suffix("event: end\ndata: {}\n\n");
        let lines = events.unwrap_or_else(|| panic!("{self:?}")).lines();
        let data = lines.filter_map(|line| line.strip_prefix("data: "));
        data.map(|data| serde_json::from_str(data).unwrap()).collect()
    }
}

#[test]
fn the_commands_of_the_manual_work() {
    let place = Place::new();
    let _broker = place.start();
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operate/api.md")).unwrap();
    let blocks = page.split("```sh\n").skip(1);
    let script: String = blocks.map(|rest| rest.split_once("```").unwrap().0).collect();
    let script = script.replace("127.0.0.1", &place.ip.to_string());
    let mut bash = Command::new("bash");
    bash.args(["-euc", &script.replace("heronry-data/", "data/")]);
    let output = bash.env("no_proxy", "*").current_dir(place.directory.path()).output();
    let said = ended(output.unwrap()).ok().stdout;
    for words in [r#""allowed":true"#, "event: end", r#""outcome":"checked""#] {
        assert!(said.contains(words), "{words} in {said}");
    }
}
