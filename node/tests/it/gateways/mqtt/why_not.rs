//! `heronry why-not` and `heronry device`, asked at a core about the devices of another node's edge.

use serde_json::Value;

use super::*;

const POLICY: &str = "[[rule]]\nwho = [\"*\"]\nallow = [\"subscribe\"]\ntopics = [\"plant/#\"]\n";

/// A core, and an edge with MQTT.
pub(super) fn core_and_edge() -> (Place, Place, [Broker; 2]) {
    let (core, edge) = (Place::new(), place());
    let seed = format!("{}:5269", core.ip);
    let (own, shards) = (
        format!("--set=peer.listen={}:5269", edge.ip),
        "--set=limits.group.shards=2",
    );
    let core = core.with(&[&format!("--set=peer.listen={seed}"), shards]);
    let edge = edge.with(&["--set=roles=edge", shards, &own, &format!("--set=peer.seeds={seed}")]);
    let running = [core.start(), edge.start()];
    add_users(&core, &["fleet"]);
    (core, edge, running)
}

impl Raw {
    pub(super) fn say(&mut self, packet: &Packet) -> &mut Self {
        let mut bytes = Vec::new();
        packet.encode(self.1, &mut bytes);
        self.send(&bytes)
    }

    /// Connects the client `Pump-7` of the account `fleet`, and returns the reason of its CONNACK.
    pub(super) fn pump(edge: &Place, password: &'static str) -> (Self, Option<Reason>) {
        let mut raw = Self::open(edge, Version::V5);
        let connect = Packet::Connect(Box::new(Connect {
            version: Version::V5,
            client_id: "Pump-7".into(),
            clean_start: true,
            username: Some("fleet".into()),
            password: Some(password.into()),
            ..Connect::default()
        }));
        let reason = raw.say(&connect).reason();
        (raw, reason)
    }
}

fn json(place: &Place, arguments: &[&str]) -> Value {
    serde_json::from_str(&place.run(&[arguments, &["--json"]].concat()).ok().stdout).unwrap()
}

/// Waits until the newest incident of the pump has this cause, and returns the answer.
fn until_cause(place: &Place, cause: &str) -> Value {
    let mut answer = Value::Null;
    until(cause, || {
        answer = json(place, &["why-not", "fleet/Pump-7"]);
        answer["incidents"][0]["cause"] == cause
    });
    answer
}

pub(super) fn get(place: &Place, path: &str) -> Lines<BufReader<TcpStream>> {
    let mut stream = TcpStream::connect((place.ip, 5280)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!("Host: {}:5280\r\nAuthorization: Bearer {}", place.ip, place.token());
    write!(stream, "GET /api/v1{path} HTTP/1.0\r\n{head}\r\n\r\n").unwrap();
    BufReader::new(stream).lines()
}

#[test]
fn each_reason_is_told_from_the_first_login_to_the_removal_of_the_account() {
    let (core, edge, _running) = core_and_edge();
    let verdict = |arguments: &[&str]| {
        let said = core.run(&[&["why-not"], arguments].concat()).ok().stdout;
        said.lines().next().unwrap().replace("fleet@localhost/Pump-7", "It")
    };
    assert_eq!(verdict(&["nobody"]), "There is no account nobody@localhost.");
    assert_eq!(Raw::pump(&edge, "guess").1, Some(Reason::BAD_USER_NAME_OR_PASSWORD));
    let refused = "It is not connected: its login was refused because the password was wrong";
    until_cause(&core, "wrong-password");
    assert!(verdict(&["Pump-7"]).starts_with(refused), "{}", verdict(&["Pump-7"]));

    let (mut pump, _) = Raw::pump(&edge, "wherefore");
    assert!(verdict(&["fleet/Pump-7", "plant/7"]).ends_with("has no subscription that matches plant/7."));
    let subscribe = Packet::Subscribe(heronry_mqtt::Subscribe {
        id: 1,
        filters: vec![("+/7".into(), heronry_mqtt::SubscriptionOptions::default())],
        ..heronry_mqtt::Subscribe::default()
    });
    pump.say(&subscribe).packet();
    assert!(verdict(&["fleet/Pump-7", "plant/7"]).ends_with("nothing is in the way."));
    let policy = core.data().join("policy.toml");
    fs::write(&policy, POLICY).unwrap();
    core.run(&["policy", "apply", policy.to_str().unwrap()]).ok();
    assert_eq!(
        verdict(&["fleet", "hall/7"]),
        "fleet@localhost may not read or publish to hall/7: no rule allows it."
    );
    let topic = json(&core, &["why-not", "fleet/Pump-7", "plant/7"])["topic"].take();
    assert!(
        topic["subscribe"]["line"] == 1 && topic["subscribers"][0]["filter"] == "+/7",
        "{topic}"
    );
    let session = json(&core, &["device", "show", "Pump-7"])["sessions"][0].take();
    assert!(
        session["tls"] == false && session["remote_address"].is_string(),
        "{session}"
    );
    let listed = core.run(&["device", "list", "UMP"]).ok().stdout;
    assert!(listed.starts_with("fleet@localhost/Pump-7  online  mqtt") && listed.lines().count() == 1);

    let (second, _) = Raw::pump(&edge, "wherefore");
    until_cause(&core, "taken-over");
    drop(second);
    // The edge has the incident before the shard has ended the session.
    until("the pump is offline", || {
        until_cause(&core, "socket-closed")["outcome"] == "offline"
    });
    Raw::pump(&edge, "wherefore").0.send(&[0, 0]).reason();
    until_cause(&core, "protocol-error");
    core.run(&["user", "disable", "fleet"]).ok();
    Raw::pump(&edge, "wherefore");
    assert_eq!(until_cause(&core, "disabled")["outcome"], "disabled");
    core.run(&["user", "delete", "fleet"]).ok();
    until("the edge forgets the account", || {
        json(&core, &["why-not", "fleet@localhost"])["incidents"][0].is_null()
    });
}

#[test]
fn the_api_pages_through_devices_and_traces_one() {
    let (place, _broker) = start(place());
    add_users(&place, &["fleet"]);
    let body = |path: &str| serde_json::from_str::<Value>(&get(&place, path).last().unwrap().unwrap()).unwrap();
    let (mut found, mut cursor) = (Vec::new(), Some(String::new()));
    while let Some(position) = cursor {
        let page = body(&format!("/devices?search=e&limit=1&cursor={position}"));
        found.extend(
            page["items"]
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it["device"].to_string()),
        );
        cursor = page["next"].as_str().map(str::to_owned);
    }
    found.sort();
    assert_eq!(
        found,
        ["fleet", "juliet", "romeo"].map(|name| format!("\"{name}@localhost\""))
    );
    let page = body("/devices?where=last_contact%3Dnever&sort=-name&field=name&limit=1");
    assert!(
        page["total"] == 3 && page["items"][0]["values"]["name"] == "romeo",
        "{page}"
    );
    let file = get(&place, "/devices/export?sort=name&field=state");
    assert_eq!(
        file.last().unwrap().unwrap(),
        "romeo@localhost,romeo@localhost,,,false,,false,,offline"
    );
    for (path, status) in [
        ("/devices?sort=name&cursor=ff", 422),
        ("/devices/export?where=stat%3Donline", 422),
        ("/devices?cursor=ffff", 422),
        ("/devices/details?device=nobody", 404),
        ("/devices/why-not?device=", 422),
        ("/devices/why-not?device=fleet&topic=a/%23", 422),
    ] {
        assert_eq!(body(path)["status"], status, "{path}");
    }

    let events = get(&place, "/devices/trace?device=fleet").map(Result::unwrap);
    let mut events = events.filter(|line| line.starts_with("data: "));
    assert!(events.next().unwrap().contains("\"steps\":[]"));
    let _pump = Raw::pump(&place, "wherefore");
    assert!(events.next().unwrap().contains("connect from=fleet@localhost/Pump-7"));
}
