//! From mosquitto's files to the policy, the configuration and the list of omissions.

use std::fs;

use expect_test::expect;

use super::{policy::Present, *};

const HASH: &str =
    "$6$c2FsdHNhbHRzYWx0$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA==";

const CONF: &str = "listener 1883 127.0.0.1\npassword_file passwords\nacl_file acl\n";

#[derive(Debug, PartialEq)]
struct Translated {
    accounts: Vec<String>,
    policy: String,
    configuration: String,
    omissions: String,
}

/// The first file is the configuration, and `own.toml` is the broker's. `HASH` stands for a password hash, and `DIR` for their directory.
fn translated(files: &[(&str, &str)]) -> Result<Translated, String> {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("conf.d")).unwrap();
    for (name, text) in files {
        fs::write(directory.path().join(name), text.replace("HASH", HASH)).unwrap();
    }
    let short = |text: &str| text.replace(directory.path().to_str().unwrap(), "DIR");
    let translate = || -> Result<Translated, Failure> {
        let mut omissions = Omissions::default();
        let conf = conf::read(&directory.path().join(files[0].0), &mut omissions)?;
        let users = Users::read(&conf, "localhost", &mut omissions)?;
        let present = Present {
            policy: String::new(),
            has_nodes: false,
        };
        let policy = policy::compose(&rules::translate(&users, &mut omissions), &present, false)?.text;
        let own = Some(directory.path().join("own.toml")).filter(|file| file.exists());
        let mut configuration = Configuration::based_on(own.as_deref())?;
        configuration.add(&conf, &users, "localhost", &mut omissions);
        let (file, written) = configuration.place(Some(&directory.path().join("new.toml")))?;
        configuration.write(&file, &written.text)?;
        let sources = Sources {
            file: Some(file),
            ..Sources::default()
        };
        Loaded::load(&sources)?.check_runnable()?;
        Ok(Translated {
            accounts: users.importable().map(|(_, user)| user.name.clone()).collect(),
            policy,
            configuration: short(&written.text),
            omissions: short(&Vec::from_iter(omissions.sentences()).join("\n")),
        })
    };
    translate().map_err(|failure| short(&failure.sentence))
}

fn with(passwords: &str, acl: &str) -> Result<Translated, String> {
    translated(&[("mosquitto.conf", CONF), ("passwords", passwords), ("acl", acl)])
}

#[test]
fn an_acl_becomes_rules_that_a_person_can_read() {
    let acl = "user backend\ntopic #\ntopic deny my secrets/#\nuser a\ntopic read cmd/a\nuser b\ntopic read cmd/b\n\
        pattern write devices/%u/#\npattern deny devices/%u/firmware\n";
    expect![[r##"
        # From mosquitto. A publish that is denied is acknowledged and dropped in MQTT 3.1.1, and the connection stays.
        denied_publish = "ignore"

        # A topic keeps its retained value and no history, as in mosquitto.
        [[topics]]
        filter = "#"
        keep = 0

        # The `user` in line 1 of the ACL file.
        [[rule]]
        who = ["backend"]
        deny = ["publish", "subscribe"]
        topics = ["my secrets/#"]

        # The `user` in line 1 of the ACL file.
        [[rule]]
        who = ["backend"]
        allow = ["publish", "subscribe"]
        topics = ["#"]

        # Users with the same lines `topic`.
        [[rule]]
        who = ["a", "b"]
        allow = ["subscribe"]
        topics = ["cmd/${account}"]

        # The lines `pattern`.
        # `pattern deny` takes nothing from a user's own lines.
        [[rule]]
        who = ["*"]
        except_who = ["site/7"]
        allow = ["publish"]
        topics = ["devices/${account}/#"]
        except_topics = ["devices/${account}/firmware"]

        # The lines `pattern`, for a name that `${account}` does not stand for.
        # `pattern deny` takes nothing from a user's own lines.
        [[rule]]
        who = ["site/7"]
        allow = ["publish"]
        topics = ["devices/site/7/#"]
        except_topics = ["devices/site/7/firmware"]
    "##]]
    .assert_eq(&with("backend:HASH\nsite/7:HASH", acl).unwrap().policy);
}

#[test]
fn listeners_become_a_configuration_and_the_rest_is_listed() {
    let main = "per_listener_settings true\nport 1883\nbind_address 127.0.0.1\nallow_anonymous true\ninclude_dir conf.d\n\
        persistence true\nmessage_size_limit 2000000\nlog_dest stdout\n";
    let secure = "listener 8883 127.0.0.1 # devices\ncertfile /tls/a.pem\nkeyfile /tls/a.key\ncafile /tls/ca.pem\n\
        require_certificate true\nuse_identity_as_username true\n\
        listener 8084 127.0.0.1\nprotocol websockets\ncertfile /tls/b.pem\nkeyfile /tls/a.key\n";
    let others = "listener 1884 127.0.0.1\nmount_point tenant/\nlistener 0 /run/socket\n\
        connection cloud\naddress cloud.example\nremote_password secret\ntopic # out\nmax_conections 5\n";
    let files = [
        ("m.conf", main),
        ("conf.d/a.conf", secure),
        ("conf.d/B.conf", others),
        ("conf.d/c.conf~", "port"),
    ];
    let translated = translated(&files).unwrap();
    expect![[r##"
        # The listeners of a mosquitto, by `heronry migrate mosquitto`. `heronry config show` explains every key.

        [gateway.mqtt]
        anonymous = true
        anonymous_listeners = ["127.0.0.1:1883"]
        anonymous_unknown_users = true
        domain = "localhost"
        listen = ["127.0.0.1:1883"]
        listen_tls = ["127.0.0.1:8883"]
        listen_websocket_tls = ["127.0.0.1:8084"]
        local_names = true
        will_on_takeover = false

        [limits]
        payload_bytes_max = 2000000

        [tls]
        certificate = "/tls/a.pem"
        client_ca = "/tls/ca.pem"
        client_create_accounts = true
        client_identity = "common-name"
        client_listeners = ["127.0.0.1:8883=identity", "127.0.0.1:8084=never"]
        client_v1 = true
        key = "/tls/a.key"
    "##]]
    .assert_eq(&translated.configuration);
    expect![[r#"
        DIR/conf.d/B.conf line 2: `mount_point`: topics get no prefix; a domain of their own keeps clients apart
        DIR/conf.d/B.conf line 4: `connection`: a sink replaces this bridge. Add a stream of the topics that go out, and then `heronry sink add cloud --stream STREAM --to mqtt://cloud.example:1883 --bridge '# out' --retained at-connect`. Add --password-file. Add --client-id HOSTNAME.CONNECTION if the other broker knows the bridge by that. Add --state-topic if its notifications are read there. This broker gets no notifications
        DIR/conf.d/B.conf line 8: `max_conections` is not a known option
        DIR/m.conf line 6: `persistence`: queued messages and stored subscriptions stay in mosquitto; clients find no session and have to subscribe again
        DIR/conf.d/B.conf line 1: this listener is left out: it has `mount_point`
        DIR/conf.d/B.conf line 3: this listener is left out: Heronry has no Unix sockets
        DIR/conf.d/a.conf line 9: `certfile`: all listeners share `tls.certificate`, which is /tls/a.pem"#]].assert_eq(&translated.omissions);
}

#[test]
fn users_that_no_account_can_stand_for_are_listed_and_lend_no_rights() {
    let passwords = "Bob:HASH\nbob:HASH\nplain:wherefore\nnonsense\n+:HASH\n";
    let translated = with(passwords, "user bob\ntopic of/bob\nuser plain\nuser meter\ntopic m\n").unwrap();
    assert_eq!(translated.accounts, ["Bob", "meter"]);
    assert!(!translated.policy.contains("of/bob") && !translated.omissions.contains("wherefore"));
    expect![[r#"
        DIR/passwords line 2: the user "bob" is left out: the name differs from "Bob" (DIR/passwords line 1) only in letter case or form, so both mean one account
        DIR/passwords line 3: the user "plain" is left out: the hash is none of mosquitto's, which begin with $6$, $7$ or $argon2id$
        DIR/passwords line 4: this line is not NAME:HASH
        DIR/passwords line 5: the user "+" is left out: the name is a wildcard of MQTT
        DIR/acl line 1: the user "bob" is left out: the name differs from "Bob" (DIR/passwords line 1) only in letter case or form, so both mean one account
        DIR/mosquitto.conf line 1: passwords count only on this machine: XMPP takes them from others, unless `edge.c2s` and `edge.c2s_tls` are set"#]].assert_eq(&translated.omissions);
}

#[test]
fn the_last_line_of_a_user_has_the_password() {
    let translated = with(&format!("ann:{}\nann:HASH\nann:HASH", HASH.replace("c2Fs", "b3Ro")), "").unwrap();
    expect![[r#"
        DIR/passwords line 1: the user "ann" has the password of DIR/passwords line 2, not this one
        DIR/mosquitto.conf line 1: passwords count only on this machine: XMPP takes them from others, unless `edge.c2s` and `edge.c2s_tls` are set"#]]
        .assert_eq(&translated.omissions);
}

#[test]
fn blanks_and_line_ends_change_nothing() {
    let (passwords, acl) = ("ann:HASH\n", "user ann\ntopic read a/#\npattern b/%u\n");
    let untidy = |text: &str| {
        format!(
            "\u{feff}{}",
            text.replace(' ', " \t ").replace(':', " : ").replace('\n', " \r\n\t")
        )
    };
    let [conf, passwords_too, acl_too] = [CONF, passwords, acl].map(untidy);
    let files = [
        ("mosquitto.conf", &*conf),
        ("passwords", &*passwords_too),
        ("acl", &*acl_too),
    ];
    assert_eq!(translated(&files).unwrap(), with(passwords, acl).unwrap());
}

#[test]
fn a_line_that_mosquitto_refuses_ends_the_migration() {
    for (acl, sentence) in [
        (
            "user a\ntopic deni a",
            "DIR/acl line 2: `deni` is not read, write, readwrite or deny",
        ),
        ("topic deny a/#/b", "DIR/acl line 1: \"a/#/b\" is not a topic filter"),
        ("pattern", "DIR/acl line 1: \"\" is not a topic filter"),
        ("user", "DIR/acl line 1: `user` has no name"),
        ("ann:HASH", "DIR/acl line 1: a line of an ACL file begins with"),
    ] {
        let error = with("", acl).unwrap_err();
        assert!(error.starts_with(sentence), "{error}");
    }
    for (conf, sentence) in [
        (
            "allow_anonymous yes",
            "DIR/m line 1: `allow_anonymous` must be true or false",
        ),
        ("listener mqtt", "DIR/m line 1: a port is a number"),
        ("acl_file gone", "DIR/gone cannot be read"),
        ("ann:HASH", "DIR/m has no option of mosquitto"),
    ] {
        let error = translated(&[("m", conf)]).unwrap_err();
        assert!(error.starts_with(sentence), "{error}");
    }
}

#[test]
fn an_acl_file_is_not_taken_for_the_configuration() {
    for (acl, line) in [
        ("user a\ntopic #", 2),
        ("user a\npattern %u/#", 2),
        ("user a\n\nuser b", 3),
    ] {
        let error = translated(&[("acl", acl)]).unwrap_err();
        let sentence = format!("DIR/acl line {line}: this looks like an ACL file");
        assert!(error.starts_with(&sentence), "{error}");
    }
    translated(&[("m", "user a\nlistener 1883 127.0.0.1\nconnection b\ntopic # out")]).unwrap();
}

#[test]
fn each_user_keeps_the_rights_of_its_own_listener() {
    let conf = format!("per_listener_settings true\nlistener 1884 127.0.0.1\npassword_file staff\n{CONF}");
    let files = [
        ("m", &*conf),
        ("staff", "root:HASH"),
        ("passwords", "lamp:HASH"),
        ("acl", "pattern %u/#"),
    ];
    let policy = translated(&files).unwrap().policy;
    assert!(
        policy.contains(
            "who = [\"*\"]\nexcept_who = [\"root\"]\nallow = [\"publish\", \"subscribe\"]\ntopics = [\"${account}/#\"]"
        ),
        "{policy}"
    );
    assert!(
        policy.contains("\nwho = [\"root\"]\nallow = [\"publish\", \"subscribe\"]\ntopics = [\"#\""),
        "{policy}"
    );
}

#[test]
fn a_plugin_without_an_acl_file_opens_nothing() {
    let translated = translated(&[("m", "listener 1883 127.0.0.1\nplugin dynamic_security.so")]).unwrap();
    assert!(!translated.policy.contains("allow = "), "{}", translated.policy);
}

#[test]
fn fifty_thousand_users_with_lines_of_their_own_share_one_rule() {
    let names = || (0..50_000).map(|number| format!("device-{number}"));
    let passwords = String::from_iter(names().map(|name| format!("{name}:HASH\n")));
    let acl = String::from_iter(names().map(|name| format!("user {name}\ntopic devices/{name}/#\n")));
    let translated = with(&passwords, &acl).unwrap();
    assert_eq!(
        (translated.accounts.len(), translated.policy.matches("[[rule]]").count()),
        (50_000, 1)
    );
}

#[test]
fn a_listener_decides_itself_about_anonymous_clients() {
    for (all, own, port) in [(true, false, 1883), (false, true, 1884)] {
        let conf =
            format!("allow_anonymous {all}\nlistener 1883 ::1\nlistener 1884 ::1\nlistener_allow_anonymous {own}");
        let written = translated(&[("m", &conf)]).unwrap().configuration;
        assert!(
            written.contains(&format!("anonymous_listeners = [\"[::1]:{port}\"]")),
            "{written}"
        );
    }
}

#[test]
fn what_is_not_understood_about_a_listener_leaves_it_closed() {
    let secure = "certfile /c\nkeyfile /k\nrequire_certificate true";
    for lines in [
        "listener_future_guard true",
        "protocol http_api",
        "enable_proxy_protocol 2",
        "clientid_prefixes secret-",
        "certfile /c",
        "bridge_future_guard true",
        "plugin_load guard /usr/lib/mosquitto_auth_by_ip.so\nplugin_use guard",
        "socket_domain ipv6",
        "port 1885\nlistener_allow_anonymous false",
        "certfile /c\nkeyfile /k\ncafile /ca\nuse_identity_as_username true",
        "require_certificate true\nuse_identity_as_username true",
        &format!("{secure}\ncafile /other"),
        &format!("{secure}\ncapath /others"),
    ] {
        let conf = format!("listener 1884 127.0.0.1\n{lines}");
        let first = format!("allow_anonymous true\nlistener 8883 127.0.0.1\n{secure}\ncafile /ca\ninclude_dir conf.d");
        let Translated {
            configuration,
            omissions,
            ..
        } = translated(&[("m", &first), ("conf.d/a.conf", &conf)]).unwrap();
        assert!(!configuration.contains("1884"), "{lines}");
        assert!(
            omissions.contains("a.conf line 1: this listener is left out"),
            "{omissions}"
        );
    }
}

#[test]
fn anonymous_clients_stay_out_where_mosquitto_refuses_them() {
    let listener = "listener 1883 127.0.0.1\npassword_file p";
    let open = "[gateway.mqtt]\nanonymous = true\nanonymous_unknown_users = true";
    for (conf, own) in [
        (
            format!("{listener}\nallow_anonymous true\nuse_username_as_clientid true"),
            "",
        ),
        (
            format!("per_listener_settings true\n{listener}\nlistener_allow_anonymous true\nallow_anonymous false"),
            "",
        ),
        (
            format!(
                "per_listener_settings true\n{listener}\nper_listener_settings false\nlistener 0 /s\nallow_anonymous true"
            ),
            "",
        ),
        (listener.to_owned(), open),
    ] {
        let written = translated(&[("m", &conf), ("p", ""), ("own.toml", own)])
            .unwrap()
            .configuration;
        assert!(
            written.contains("1883") && !written.contains("anonymous"),
            "{conf}\n{written}"
        );
    }
}

#[test]
fn the_brokers_own_listeners_keep_their_guards_and_lend_none() {
    let own = "[edge]\nc2s_tls = '127.0.0.1:5223'\n[gateway.mqtt]\nlisten_websocket = '127.0.0.1:8080'\nlisten_tls = '127.0.0.1:9883'\n\
        [tls]\nclient_ca = '/own'\nclient_listeners = ['127.0.0.1:5223=required', '127.0.0.1:9883=identity']";
    let conf = "allow_anonymous true\nlistener 8883 127.0.0.1\ncertfile /c\nkeyfile /k";
    let written = translated(&[("m", conf), ("own.toml", own)]).unwrap().configuration;
    for key in [
        r#"anonymous_listeners = ["127.0.0.1:8883"]"#,
        r#"client_listeners = ["127.0.0.1:5223=required", "127.0.0.1:8883=never"]"#,
    ] {
        assert!(written.contains(key), "{written}");
    }
}

#[test]
fn a_password_that_needs_a_certificate_opens_no_xmpp_listener() {
    let conf =
        "password_file p\nlistener 8883 127.0.0.1\ncertfile /c\nkeyfile /k\ncafile /ca\nrequire_certificate true";
    let closed = |conf: &str| {
        let written = translated(&[("m", conf), ("p", "lamp:HASH")]).unwrap().configuration;
        written.contains("c2s = []\nc2s_tls = []")
    };
    assert!(closed(conf) && closed(&format!("{conf}\nlistener 1883 127.0.0.1")));
    assert!(!closed(&format!("{conf}\nlistener 1883 0.0.0.0")));
}

#[test]
fn passwords_that_xmpp_would_take_from_other_machines_are_reported() {
    let is_reported = |address: &str, own| {
        let conf = format!("password_file p\nlistener 1883 {address}");
        let translated = translated(&[("m", &conf), ("p", "lamp:HASH"), ("own.toml", own)]).unwrap();
        translated
            .omissions
            .contains("m line 2: passwords count only on this machine")
    };
    assert!(is_reported("127.0.0.1", "") && is_reported("127.0.0.1", "edge.c2s = []"));
    assert!(!is_reported("0.0.0.0", "") && !is_reported("127.0.0.1", "edge.c2s = []\nedge.c2s_tls = []"));
}

#[test]
fn a_listener_for_ipv6_takes_no_clients_of_ipv4_that_mosquitto_did_not() {
    let listening = |conf| {
        let keys = translated(&[("m", conf)]).unwrap().configuration;
        keys.lines().find(|line| line.starts_with("listen ")).map(str::to_owned)
    };
    // Where `[::]` is for IPv6 alone, nothing differs.
    let has_both = listening("listener 1883").unwrap().contains("[::]");
    assert_eq!(listening("listener 1883 ::").is_none(), has_both);
    assert_eq!(listening("listener 1883\nsocket_domain ipv6").is_none(), has_both);
    let twins = listening("listener 1883 0.0.0.0\nlistener 1883 ::").unwrap();
    assert!(
        twins.contains("[::]") && twins.contains("0.0.0.0") != has_both,
        "{twins}"
    );
}

#[test]
fn a_value_is_carried_over_or_reported() {
    let secure = "certfile /c\nkeyfile /k\ncafile /ca\nrequire_certificate true";
    let bridge = "connection up # to the centre\naddress centre";
    for (lines, expected) in [
        (&*format!("{secure}\ncrlfile /crl"), r#"client_crl_expired = "refuse""#),
        (
            "protocol websockets\nwebsockets_origin https://a.example\nwebsockets_origin https://b.example",
            r#"origins = ["https://a.example", "https://b.example"]"#,
        ),
        ("max_topic_alias 0", "topic_aliases_max = 0"),
        ("sys_interval 0", r#"sys_interval = "0s""#),
        ("message_size_limit 0x1000", "payload_bytes_max = 4096"),
        (
            "persistent_client_expiration 1h # idle",
            r#"session_expiry_max = "3600s""#,
        ),
        ("max_topic_alias_broker 0", "`max_topic_alias_broker`: "),
        ("max_inflight_messages 0", "`max_inflight_messages`: "),
        ("log_dest topic", "`log_dest`: "),
        ("acl_file acl", "within a level too"),
        (
            &format!("{bridge}\nbridge_protocol_version mqttv31"),
            "`bridge_protocol_version`: ",
        ),
        (&format!("{bridge}\ntopic a both 2"), "QoS 2 crosses as QoS 1"),
        (
            &format!("{bridge}\ntopic # out 1 # all"),
            "add up --stream STREAM --to mqtt://centre:1883 --bridge '# out 1' ",
        ),
        (
            &format!("{bridge}\ntopic \"a #\" in 1 \"\" b/ more"),
            r#"--bridge '"a #" in 1 "" b/' "#,
        ),
    ] {
        let conf = format!("listener 1883 127.0.0.1\n{lines}");
        let translated = translated(&[("m", &conf), ("acl", "pattern dev-%u/#")]).unwrap();
        let all = translated.configuration + &translated.omissions;
        assert!(all.contains(expected), "{lines}\n{all}");
    }
}

#[test]
fn the_first_entry_of_a_role_for_a_topic_counts() {
    let json = r#"{"clients": [{"username": "p", "roles": [{"rolename": "r"}]}], "roles": [{"rolename": "r", "acls": [
        {"acltype": "publishClientSend", "topic": "valve", "allow": false},
        {"acltype": "publishClientSend", "topic": "valve", "allow": true, "priority": 9}]}]}"#;
    let policy = translated(&[("m", DYNAMIC), ("d.json", json)]).unwrap().policy;
    assert!(!policy.contains("allow = "), "{policy}");
}

#[test]
fn the_plugins_for_files_are_as_the_older_options() {
    let (passwords, acl) = ("pump:HASH", "user pump\ntopic plant/#");
    for (first, second, uses) in [
        ("global_plugin", "plugin", ""),
        ("plugin_load a", "plugin_load b", "plugin_use a\nplugin_use b"),
    ] {
        let conf = format!(
            "{first} /usr/lib/mosquitto_password_file.so\nplugin_opt_password_file passwords\n\
             {second} mosquitto_acl_file.so\nauth_opt_acl_file acl\nlistener 1883 0.0.0.0\n{uses}"
        );
        let of = |conf: &str| translated(&[("m", conf), ("passwords", passwords), ("acl", acl)]).unwrap();
        assert_eq!(of(&conf), of(&CONF.replace("127.0.0.1", "0.0.0.0")));
    }
}

#[test]
fn a_client_cannot_choose_an_identifier_that_was_its_user_name() {
    let conf = format!("{CONF}use_username_as_clientid true");
    let policy = translated(&[("m", &conf), ("passwords", ""), ("acl", "pattern %c/#")])
        .unwrap()
        .policy;
    assert!(policy.contains("topics = [\"${account}/#\"]"), "{policy}");
}

#[test]
fn the_command_for_a_bridge_has_its_login_files_and_state() {
    let conf = "connection hub\naddress fd00::7:8883 spare\nremote_username hub/site?v=1\nremote_password secret\n\
        remote_clientid gate-7\nbridge_cafile ca.pem\nbridge_insecure true\ntopic up/# out 1";
    expect![[r#"
        DIR/m line 1: `connection`: a sink replaces this bridge. Add a stream of the topics that go out, and then `heronry sink add hub --stream STREAM --to 'mqtts://hub%2Fsite%3Fv%3D1@[fd00::7]:8883' --bridge 'up/# out 1' --retained at-connect --client-id gate-7 --state-topic '$SYS/broker/connection/gate-7/state' --ca-file DIR/ca.pem`. Add --password-file. This broker gets no notifications. Only the first address is used
        DIR/m line 7: `bridge_insecure`: the sink that replaces the bridge has no such setting"#]].assert_eq(&translated(&[("m", conf)]).unwrap().omissions);
}

const DYNAMIC: &str = "listener 1883 127.0.0.1\nallow_anonymous true\n\
    plugin /usr/lib/mosquitto_dynamic_security.so\nplugin_opt_config_file d.json";

#[test]
fn roles_of_dynamic_security_decide_in_their_order() {
    let json = r##"{
        "defaultACLAccess": {"publishClientSend": false, "publishClientReceive": true, "subscribe": false},
        "anonymousGroup": "guests",
        "clients": [
            {"username": "p1", "encoded_password": "HASH"},
            {"username": "p2", "encoded_password": "HASH"},
            {"username": "p3", "encoded_password": "HASH", "clientid": "third", "roles": [{"rolename": "muted"}]},
            {"username": "gone", "encoded_password": "HASH", "disabled": true, "roles": [{"rolename": "reader"}]},
            {"username": "app", "roles": [{"rolename": "reader"}]}
        ],
        "groups": [
            {"groupname": "pumps", "roles": [{"rolename": "pump"}],
             "clients": [{"username": "p1"}, {"username": "p2"}, {"username": "p3"}]},
            {"groupname": "guests", "roles": [{"rolename": "pump"}]}
        ],
        "roles": [
            {"rolename": "pump", "acls": [
                {"acltype": "publishClientSend", "topic": "pumps/%u/#", "allow": true},
                {"acltype": "subscribePattern", "topic": "cmd/%c", "allow": true}]},
            {"rolename": "muted", "acls": [{"acltype": "publishClientSend", "topic": "pumps/+/alarm", "allow": false}]},
            {"rolename": "reader", "acls": [
                {"acltype": "subscribeLiteral", "topic": "pumps/#", "allow": true},
                {"acltype": "publishClientReceive", "topic": "+/+/key", "allow": false},
                {"acltype": "publishClientReceive", "topic": "+/p1/key", "allow": true, "priority": 5}]}
        ]
    }"##;
    let translated = translated(&[("m", DYNAMIC), ("d.json", json)]).unwrap();
    assert_eq!(translated.accounts, ["app", "p1", "p2", "p3"]);
    assert!(!translated.configuration.contains("anonymous_unknown_users"));
    expect![[r##"
        # Dynamic security: the first of these had the roles ["reader"].
        [[rule]]
        who = ["app"]
        allow = ["subscribe"]
        topics = ["pumps/p1/key"]

        # Dynamic security: the first of these had the roles ["reader"].
        [[rule]]
        who = ["app"]
        allow = ["subscribe"]
        topics = ["pumps/#"]
        except_topics = ["+/+/key"]

        # Dynamic security: the first of these had the roles ["pump"].
        [[rule]]
        who = ["p1", "p2"]
        allow = ["publish"]
        topics = ["pumps/${account}/#"]

        # Dynamic security: the first of these had the roles ["pump"].
        [[rule]]
        who = ["p1", "p2", "anonymous"]
        allow = ["subscribe"]
        topics = ["cmd/${client}"]

        # Dynamic security: the first of these had the roles ["muted", "pump"].
        [[rule]]
        who = ["p3"]
        allow = ["publish"]
        topics = ["pumps/${account}/#"]
        except_topics = ["pumps/+/alarm"]

        # Dynamic security: the first of these had the roles ["muted", "pump"].
        [[rule]]
        who = ["p3"]
        allow = ["subscribe"]
        topics = ["cmd/third"]
    "##]]
    .assert_eq(translated.policy.split_once("keep = 0\n\n").unwrap().1);
    expect![[r#"
        DIR/d.json: the role "pump": in pumps/%u/#, `%u` is the user's name, as since mosquitto 2.1
        DIR/d.json: the role "pump": in cmd/%c, `%c` is the client's identifier, as since mosquitto 2.1
        DIR/d.json: `clientid`: an account may log in with any identifier; `%c` stays the one in the file
        DIR/d.json: the user "gone" is left out: it is disabled
        DIR/m line 1: passwords count only on this machine: XMPP takes them from others, unless `edge.c2s` and `edge.c2s_tls` are set"#]]
    .assert_eq(&translated.omissions);
}

#[test]
fn dynamic_security_that_is_not_understood_changes_nothing() {
    let json = "{\"clients\": [],\n\n\"roles\": [{\"rolename\": \"r\", \"acls\": [{\"acltype\": \"new\"}]}]}";
    let error = translated(&[("m", DYNAMIC), ("d.json", json)]).unwrap_err();
    assert!(error.starts_with("DIR/d.json line 3: unknown variant `new`"), "{error}");
}
