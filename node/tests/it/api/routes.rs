//! The routes that stand for commands, each with what the command then sees.

use std::{fs, process::Command};

use serde_json::{Value, json};

use super::Api;
use crate::process::{Place, ended};

#[test]
fn an_account_is_made_changed_and_deleted() {
    let place = Place::new();
    let _broker = place.start();
    let api = Api::of(&place);
    let new = json!({"jid": "AA:BB/1", "password": "wherefore", "roles": ["old"], "attributes": {"a": "1", "b": "2"}});
    api.send("POST /accounts", new.clone()).json(201);
    api.send("POST /accounts", new).problem(409, "already");

    let path = "/accounts/AA:BB%2F1@localhost";
    let change = json!({"roles": ["new"], "attributes": {"a": null}});
    let changed = api.send(&format!("PATCH {path}"), change).json(200);
    assert_eq!(changed, api.get(path));
    let (name, roles, attributes) = (&changed["name"], &changed["roles"], &changed["attributes"]);
    assert_eq!(
        json!([name, roles, attributes]),
        json!(["AA:BB/1", ["new"], {"b": "2"}])
    );
    assert_eq!(
        place.run(&["user", "list", "--role", "new", "--count"]).ok().stdout,
        "1\n"
    );

    api.send(&format!("PUT {path}/password"), json!({"password": "romeo"}))
        .json(204);
    for step in ["disable", "enable"] {
        api.ask(&format!("POST {path}/{step}")).json(204);
    }
    assert_eq!(api.get(&format!("{path}/tokens")), json!({"items": [], "next": null}));
    assert_eq!(api.ask(&format!("DELETE {path}/tokens")).json(200)["revoked"], 0);
    api.ask(&format!("DELETE {path}")).json(204);
    api.ask(&format!("GET {path}")).problem(404, "no account");
}

#[test]
fn accounts_are_imported_with_progress_and_exported_as_the_command_does() {
    let place = Place::new();
    let _broker = place.start();
    let api = Api::of(&place);
    let lines: String = (0..1200).map(|n| format!("m{n}@localhost;r{}\r\n", n / 5)).collect();
    let file = format!("\u{feff}jid;roles\r\n{lines}no address;r\r\nx@other.example;r\r\n");
    let file = Vec::from_iter(file.encode_utf16().flat_map(u16::to_le_bytes));
    let import = |query: &str| {
        let events = api
            .upload(&format!("POST /account-imports{query}"), "text/csv", &file)
            .events();
        let refusals = events.iter().flat_map(|event| event["refusals"].as_array().unwrap());
        let mut lines = Vec::from_iter(refusals.map(|refusal| refusal["line"].as_u64().unwrap()));
        lines.sort_unstable();
        assert_eq!(lines, [1202, 1203]);
        let last = events.last().unwrap();
        assert!(
            events.len() > 2 && last["done"] == true && last["bytes_read"] == file.len(),
            "{last}"
        );
        json!([last["created"], last["kept"], api.get("/account-count")["accounts"]])
    };
    assert_eq!(import("?check=true"), json!([1200, 0, 0]));
    assert_eq!(import(""), json!([1200, 0, 1200]));
    assert_eq!(import("?existing=keep"), json!([0, 1200, 1200]));
    api.upload("POST /account-imports", "text/csv", "name\n")
        .problem(422, "the header must be");

    assert_eq!(api.all("/accounts?role=r0", "name"), ["m0", "m1", "m2", "m3", "m4"]);
    assert_eq!(
        api.ask("GET /account-export").text,
        place.run(&["user", "export", "-"]).ok().stdout
    );
}

#[test]
fn a_domain_gets_settings_and_a_policy_as_text_or_json() {
    let place = Place::new();
    let _broker = place.start();
    let api = Api::of(&place);
    let settings = json!({"admins": ["a", "b"], "quotas": {"connections": 5, "topics": 7}});
    let added = api.send("PUT /domains/ACME.example", settings.clone()).json(200);
    assert_eq!(api.send("PUT /domains/acme.example", settings).json(200), added);
    let change = json!({"admins": ["B"], "quotas": {"topics": null}});
    let changed = api.send("PATCH /domains/acme.example", change).json(200);
    let (admins, quotas) = (&changed["admins"], &changed["quotas"]);
    assert_eq!(
        json!([admins, quotas["connections"], quotas["topics"]]),
        json!([["b@acme.example"], 5, null])
    );

    let (path, rule) = (
        "/domains/acme.example/policy",
        json!({"who": ["*"], "allow": "publish", "topics": ["%u/#"]}),
    );
    let policy = json!({"denied_publish": "ignore", "rule": [rule], "topics": [{"filter": "#", "keep": 3}]});
    let checked = api.send(&format!("POST {path}/check"), policy.clone()).json(200);
    assert!(
        checked["warnings"][0].as_str().unwrap().starts_with("rule[0]: "),
        "{checked}"
    );
    assert_eq!(api.get(path)["applied"], Value::Null);
    assert_eq!(api.send(&format!("PUT {path}"), policy.clone()).json(200), checked);
    let shown = api.get(path);
    assert_eq!(shown["policy"], policy);
    let text = place.run(&["policy", "show", "--domain", "acme.example"]).ok().stdout;
    assert_eq!(shown["text"], text);

    let broken = json!({"rule": [rule, {"who": ["*"], "allow": ["write"], "topics": ["#"]}]});
    api.send(&format!("PUT {path}"), broken).problem(422, "rule[1]: ");
    api.send(&format!("PUT {path}"), json!({})).problem(422, "empty");
    api.upload(&format!("PUT {path}"), "application/toml", "\n[[rul]]")
        .problem(422, "line 2");
    let counts = api.upload(&format!("POST {path}/dry-run?seconds=0"), "application/toml", &text);
    assert_eq!(counts.events()[0]["attempts"], 0);
    let attempt = json!({"account": "a", "action": "subscribe", "target": "#"});
    assert_eq!(
        api.send(&format!("POST {path}/explain"), attempt).json(200)["allowed"],
        false
    );
    api.ask(&format!("DELETE {path}")).json(204);
    assert_eq!(api.get(path)["policy"], json!({}));

    api.ask("DELETE /domains/acme.example").json(200);
    api.ask("GET /domains/acme.example").problem(404, "no domain");
}

#[test]
fn pubsub_nodes_bans_and_registration_keys_come_in_pages() {
    let place = Place::new().with(&[
        "--set=registration.signed=true",
        "--set=registration.invitations=admins",
    ]);
    let _broker = place.start();
    let api = Api::of(&place);
    let names = ["a", "b", "c", "d", "e"];
    for node in names {
        api.send(
            "POST /pubsub/items",
            json!({"node": node, "base64": "/wA=", "retain": true}),
        )
        .json(201);
    }
    assert_eq!(api.all("/pubsub/nodes", "node"), names);
    assert_eq!(
        api.get("/pubsub/items?node=a&retained=true")["items"][0]["base64"],
        "/wA="
    );
    assert!(api.get("/pubsub/configuration?node=a")["fields"]["pubsub#access_model"].is_string());
    assert_eq!(api.all("/pubsub/subscriptions?node=a", "jid"), [""; 0]);
    assert_eq!(api.all("/pubsub/mqtt-subscribers?node=a", "jid"), [""; 0]);
    let values = ["a", "f", "#"].map(|topic| json!({"topic": topic, "base64": "MQ=="}));
    let imported = api
        .send("POST /pubsub/retained-import", json!({"values": values}))
        .json(200);
    assert!(
        imported["stored"] == 1 && imported["kept"] == 1 && imported["refusals"]["#"].is_string(),
        "{imported}"
    );
    api.ask("DELETE /pubsub/nodes?node=a").json(204);
    api.ask("GET /pubsub/items?node=a").problem(404, "no node");

    let networks = ["192.0.2.0/25", "198.51.100.0/24", "203.0.113.0/24"];
    api.send(
        "POST /bans",
        json!({"networks": networks, "until": "2100-01-01T01:00:00+01:00"}),
    )
    .json(204);
    assert_eq!(api.all("/bans", "network"), networks);
    api.ask("DELETE /bans?network=192.0.2.0/25&network=203.0.113.0/24")
        .json(204);
    assert_eq!(
        api.get("/bans")["items"],
        json!([{"network": networks[1], "until": "2100-01-01T00:00:00Z"}])
    );

    let key = api
        .send("POST /registration-keys", json!({"id": "a", "quota": 1}))
        .json(201);
    api.send("POST /registration-keys", json!({"id": "a", "quota": 1}))
        .problem(409, "another secret");
    let file = "id,secret\nb,0123456789abcdef\nc,0123456789abcdef\n";
    assert_eq!(
        api.upload("POST /registration-key-imports", "text/csv", file).json(200)["imported"],
        2
    );
    assert_eq!(
        api.send("PATCH /registration-keys/b", json!({"quota": 9.0})).json(200)["quota"],
        9
    );
    api.ask("DELETE /registration-keys/c").json(200);
    assert!(
        api.ask("POST /invitations").json(201)["uri"]
            .as_str()
            .unwrap()
            .starts_with("xmpp:localhost?")
    );
    assert_eq!(
        api.all("/registration-keys", "state"),
        ["revoked", "valid", "valid", "valid"]
    );
    assert!(
        !api.ask("GET /registration-keys")
            .text
            .contains(key["secret"].as_str().unwrap())
    );
}

#[test]
fn sessions_are_listed_in_pages_and_ended() {
    use heronry_client::{Client, Options, Password, Server, Tls, Trust, jid::BareJid};
    let place = Place::new();
    let _broker = place.start();
    let api = Api::of(&place);
    api.send("POST /accounts", json!({"jid": "lamp", "password": "wherefore"}))
        .json(201);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let clients = [(); 3].map(|()| {
        let options = Options::new(
            BareJid::parse("lamp@localhost").unwrap(),
            Password::new("wherefore").unwrap(),
        )
        .server(Server::Address((place.ip, 5222).into()))
        .tls(Tls::StartTls(Trust::dangerous_accept_any()));
        runtime.block_on(Client::connect(options)).unwrap()
    });
    let mut jids = clients.each_ref().map(|(client, _)| client.jid().to_string());
    jids.sort();
    assert_eq!(api.all("/sessions", "jid"), jids);
    assert_eq!(api.all("/sessions?jid=lamp", "jid"), jids);
    assert_eq!(
        api.get("/sessions?details=true")["items"][0]["details"]["transport"],
        "tls"
    );
    let over_tls = jids.map(|jid| (jid, "tls".to_owned()));
    assert_eq!(super::grpc::sessions(&api, ""), over_tls);
    assert_eq!(super::grpc::sessions(&api, &over_tls[0].0), over_tls[..1]);
    assert_eq!(api.ask("DELETE /sessions?jid=lamp").json(200)["ended"], 3);
}

#[test]
fn a_node_tells_of_itself_and_its_cluster_and_stops() {
    let place = Place::new();
    let broker = place.start();
    let api = Api::of(&place);
    let (node, cluster) = (api.get("/status")["node"].clone(), api.get("/cluster"));
    assert_eq!(
        (&cluster["nodes"][0]["node"], &cluster["shards"][0]["leader"]),
        (&node, &node)
    );
    assert_eq!(api.get("/cluster/check")["safe"], false);
    assert_eq!(api.ask("POST /cluster/init").json(200)["founded"], false);
    assert_eq!(
        api.ask("POST /cluster/upgrade").json(200)["after"],
        cluster["feature_level"]
    );
    api.send("PUT /cluster/split", json!({"shards": 48}))
        .problem(409, "the nearest are 32 and 64");
    assert_eq!(api.ask("DELETE /cluster/split").json(202), cluster["sharding"]);
    api.ask("POST /cluster/nodes/nobody/evict").problem(422, "nobody");
    let set = api
        .send("PUT /cluster/settings/replace_after", json!({"value": "47m"}))
        .json(200);
    assert_eq!(set["value"], "47m");
    assert_eq!(
        api.ask("DELETE /cluster/settings/replace_after").json(200)["value"],
        set["default"]
    );

    assert_eq!(api.ask("POST /self-test").json(200)["passed"], true);
    assert_eq!(api.get("/account-count")["accounts"], 0);
    api.send("PUT /log", json!({"filter": "warn"})).json(200);
    assert_eq!(place.run(&["log"]).ok().stdout, "warn\n");
    let bundle = api.get("/debug-bundle");
    assert_eq!(bundle["configuration"], api.get("/configuration")["keys"]);
    let series = r#"heronry_admin_api_request_seconds_count{operation="evict_node",outcome="refused"} 1"#;
    assert!(bundle["metrics"].as_array().unwrap().contains(&json!(series)));
    api.ask("POST /stop").json(204);
    broker.wait().ok();
}

#[test]
fn a_backup_is_an_archive_of_the_directory_of_the_commands() {
    let (old, new) = (Place::new(), Place::new());
    let _brokers = (old.start(), new.start());
    let (from, to) = (Api::of(&old), Api::of(&new));
    from.send("POST /accounts", json!({"jid": "lamp", "roles": ["kept"]}))
        .json(201);
    from.send("POST /bans", json!({"networks": ["192.0.2.0/24"]})).json(204);
    from.curl("POST /backups", &["-o", "ours.tar"]).json(200);
    assert_eq!(fs::read_dir(old.data().join("transfer")).unwrap().count(), 0);

    let mut tar = Command::new("sh");
    tar.args([
        "-ec",
        "mkdir backup; tar -xf ours.tar -C backup; tar -cf theirs.tar backup",
    ]);
    ended(tar.current_dir(old.directory.path()).output().unwrap()).ok();
    old.run(&["restore", "--check", "backup"]).ok();

    let archive = fs::read(old.directory.path().join("theirs.tar")).unwrap();
    let restore = |archive: &[u8]| to.upload("POST /restores", "application/x-tar", archive);
    restore(&archive[..2000]).problem(422, "no whole tar archive");
    restore(&[b'x'; 600]).problem(422, "no tar archive");
    assert_eq!(restore(&archive).json(200)["outcome"], "restored");
    assert_eq!(restore(&archive).json(200)["outcome"], "restored_already");
    assert_eq!(to.get("/accounts/lamp")["roles"], json!(["kept"]));
    assert_eq!(to.all("/bans", "network"), ["192.0.2.0/24"]);
}
