//! XEP-0388, with what XEP-0386 and XEP-0198 §9 let a client ask for at the same time.

use super::*;

const FEATURES: &str = "<authentication xmlns='urn:xmpp:sasl:2'><mechanism>SCRAM-SHA-1</mechanism><mechanism>PLAIN</mechanism>\
     <inline><sm xmlns='urn:xmpp:sm:3'/><bind xmlns='urn:xmpp:bind:0'><inline><feature var='urn:xmpp:carbons:2'/>\
     <feature var='urn:xmpp:csi:0'/><feature var='urn:xmpp:sm:3'/></inline></bind>\
     <fast xmlns='urn:xmpp:fast:0'><mechanism>HT-SHA-256-NONE</mechanism></fast></inline></authentication>";
const AGENT: &str = "<user-agent id='d4565fa7-4d72-4749-b3d3-740edbf87770'><software>AwesomeXMPP</software>\
     <device>Kiva&apos;s Phone</device></user-agent>";
const RESUME: &str = "<resume xmlns='urn:xmpp:sm:3' h='3' previd='some-long-sm-id'/>";
const BIND2: &str = "<bind xmlns='urn:xmpp:bind:0'><tag>AwesomeXMPP</tag><enable xmlns='urn:xmpp:carbons:2'/>\
     <enable xmlns='urn:xmpp:sm:3' resume='true'/><inactive xmlns='urn:xmpp:csi:0'/></bind>";
/// The resource that this client gets for this account and tag.
const BOUND_AS: &str = "juliet@im.example.com/AwesomeXMPP/f6sB5FxnrJHft9sI";

impl Talk {
    /// TLS is there, everybody knows XEP-0388, and the client has heard the features.
    fn extensible() -> Self {
        let mut talk = Self::new(Some(ChannelBindings::none()), |config| {
            config.feature_level = Arc::new(3.into());
        });
        talk.say(OPEN);
        talk
    }
}

fn authenticate(mechanism: &str, initial: &str, wishes: &str) -> String {
    format!(
        "<authenticate xmlns='urn:xmpp:sasl:2' mechanism='{mechanism}'><initial-response>{}</initial-response>{wishes}\
         </authenticate>",
        BASE64.encode(initial)
    )
}

fn juliet(wishes: &str) -> String {
    authenticate("PLAIN", "\0juliet\0r0m30myr0m30", wishes)
}

fn success(jid: &str, outcome: &str) -> String {
    format!(
        "[juliet@im.example.com]<success xmlns='urn:xmpp:sasl:2'><authorization-identifier>{jid}</authorization-identifier>\
         {outcome}</success>"
    )
}

fn failure(condition: &str) -> String {
    format!("<failure xmlns='urn:xmpp:sasl:2'><{condition} xmlns='urn:ietf:params:xml:ns:xmpp-sasl'/></failure>")
}

/// §2.1, §3: only inside TLS.
#[test]
fn it_is_offered_beside_the_old_way_and_inside_tls_only() {
    let level = |level: u32| {
        move |config: &mut ResponderConfig| {
            config.tls = TlsPolicy::Optional;
            config.feature_level = Arc::new(level.into());
        }
    };
    let features = Talk::new(Some(ChannelBindings::none()), level(3)).say(OPEN);
    assert!(
        features.contains(&format!("<mechanism>PLAIN</mechanism></mechanisms>{FEATURES}")),
        "{features}"
    );
    assert!(!Talk::new(None, level(3)).say(OPEN).contains("urn:xmpp:sasl:2"));
    assert!(
        !Talk::new(Some(ChannelBindings::none()), level(2))
            .say(OPEN)
            .contains("urn:xmpp:sasl:2")
    );

    let mut clear = Talk::new(None, level(3));
    clear.say(OPEN);
    assert_eq!(clear.say(&juliet("")), failure("encryption-required"));
    let mut old = Talk::new(Some(ChannelBindings::none()), level(2));
    old.say(OPEN);
    assert_eq!(old.say(&juliet("")), failure("invalid-mechanism"));
}

/// §5.1, example 13: the stream goes on without a restart.
#[test]
fn authentication_alone_leaves_binding() {
    let mut talk = Talk::extensible();
    assert_eq!(
        talk.say(&juliet(AGENT)),
        format!("{}{BOUND_FEATURES}", success("juliet@im.example.com", ""))
    );
    assert!(talk.say(BIND).contains("<jid>juliet@im.example.com/"));
}

/// XEP-0386 §3.2, examples 3 and 4; XEP-0198 §9.1: one request, one answer.
#[test]
fn a_session_comes_with_the_authentication() {
    let mut talk = Talk::extensible();
    let enabled = "<bound xmlns='urn:xmpp:bind:0'><enabled xmlns='urn:xmpp:sm:3' id='some-id' resume='true'/></bound>";
    assert_eq!(
        talk.say(&juliet(&format!("{AGENT}{BIND2}"))),
        format!(
            "{}{}<stream:features><ver xmlns='urn:xmpp:features:rosterver'/><sub \
             xmlns='urn:xmpp:features:pre-approval'/><csi xmlns='urn:xmpp:csi:0'/></stream:features>[Inactive]",
            "[juliet@im.example.com][Carbons]",
            &success(BOUND_AS, enabled)["[juliet@im.example.com]".len()..]
        )
    );
    assert!(talk.responder.is_none(), "nothing is left to be negotiated");
    // The same client gets the same resource; without an id each session has another.
    let bare = |talk: &mut Talk| talk.say(&juliet("<bind xmlns='urn:xmpp:bind:0'><tag>AwesomeXMPP</tag></bind>"));
    let (one, other) = (
        bare(&mut Talk::extensible()),
        Talk::extensible().say(&juliet(&format!("{AGENT}{BIND2}"))),
    );
    assert!(other.contains(BOUND_AS), "{other}");
    assert!(
        !one.contains(BOUND_AS) && one.contains("juliet@im.example.com/AwesomeXMPP/"),
        "{one}"
    );
    assert!(one.contains("<bound xmlns='urn:xmpp:bind:0'/>"), "{one}");
}

/// XEP-0198 §9.2: no features follow, and what else was asked for is not done.
#[test]
fn an_earlier_session_goes_on_with_the_authentication() {
    let mut talk = Talk::extensible();
    talk.session = Some(sm::Counter(9));
    let resumed = "<resumed xmlns='urn:xmpp:sm:3' previd='some-long-sm-id' h='9'/>";
    assert_eq!(
        talk.say(&juliet(&format!("{RESUME}{BIND2}"))),
        success("juliet@im.example.com/balcony", resumed)
    );
    assert!(talk.responder.is_none());
}

/// XEP-0198 §9.2.1, example 30
#[test]
fn a_session_that_is_gone_is_followed_by_a_new_one() {
    let failed = "<failed xmlns='urn:xmpp:sm:3'><item-not-found xmlns='urn:ietf:params:xml:ns:xmpp-stanzas'/></failed>";
    let heard = Talk::extensible().say(&juliet(&format!("{AGENT}{RESUME}{BIND2}")));
    let both = format!("{BOUND_AS}</authorization-identifier>{failed}<bound xmlns='urn:xmpp:bind:0'><enabled ");
    assert!(heard.contains(&both), "{heard}");

    let mut talk = Talk::extensible();
    assert_eq!(
        talk.say(&juliet(RESUME)),
        format!("{}{BOUND_FEATURES}", success("juliet@im.example.com", failed))
    );
    assert!(talk.say(BIND).contains("<jid>juliet@im.example.com/"));

    let malformed = Talk::extensible().say(&juliet("<resume xmlns='urn:xmpp:sm:3' h='x' previd='y'/>"));
    assert!(
        malformed.contains("<failed xmlns='urn:xmpp:sm:3'><bad-request "),
        "{malformed}"
    );
}

/// Nobody has an address: the client may ask for one in the old way, and hears there what is wrong.
#[test]
fn a_resource_that_is_refused_leaves_binding() {
    let mut talk = Talk::extensible();
    talk.refuse_bind = Some(StanzaError::resource_constraint());
    assert_eq!(
        talk.say(&juliet(BIND2)),
        format!("{}{BOUND_FEATURES}", success("juliet@im.example.com", ""))
    );
    assert!(talk.say(BIND).contains("<resource-constraint "));
}

#[test]
fn scram_takes_one_challenge_and_shows_the_servers_proof() {
    let mut talk = Talk::extensible();
    let password = Password::new("r0m30myr0m30").unwrap();
    let secret = crate::sasl::Secret::new(password);
    let (mut exchange, initial) = crate::sasl::ClientExchange::start(
        Mechanism::scram(ScramHash::Sha1),
        "juliet",
        secret,
        crate::sasl::ClientBinding::Unsupported,
        &mut Seeded(5),
    )
    .unwrap();
    let heard = talk.say(&authenticate(
        "SCRAM-SHA-1",
        std::str::from_utf8(&initial).unwrap(),
        BIND2,
    ));
    let inside = |xml: &str, from: &str, to: &str| {
        let (_, rest) = xml.split_once(from).unwrap_or_else(|| panic!("{xml}"));
        BASE64.decode(rest.split_once(to).unwrap().0).unwrap()
    };
    let challenge = inside(&heard, "<challenge xmlns='urn:xmpp:sasl:2'>", "</challenge>");
    let response = BASE64.encode(exchange.challenge(&challenge).unwrap());
    // §2.2: white space is tolerated, as the document's examples have it.
    let heard = talk.say(&format!(
        "<response xmlns='urn:xmpp:sasl:2'>\n  {response}\n</response>"
    ));
    let proof = inside(&heard, "<additional-data>", "</additional-data>");
    assert!(exchange.success(Some(&proof)).is_ok());
    assert!(heard.contains("<bound "), "{heard}");
}

/// §2.6.2: nothing that was asked for is done.
#[test]
fn a_failure_has_the_old_conditions_and_leaves_the_stream_as_it_was() {
    let mut talk = Talk::extensible();
    let wrong = authenticate("PLAIN", "\0juliet\0paris", &format!("{RESUME}{BIND2}"));
    talk.session = Some(sm::Counter(9));
    assert_eq!(talk.say(&wrong), failure("not-authorized"));
    assert_eq!(
        talk.say(&authenticate("X-OTHER", "x", "")),
        failure("invalid-mechanism")
    );
    assert_eq!(
        talk.say("<authenticate xmlns='urn:xmpp:sasl:2' mechanism='PLAIN'><initial-response>!</initial-response></authenticate>"),
        failure("incorrect-encoding")
    );
    assert!(
        talk.say(&plain("juliet", "r0m30myr0m30")).starts_with(SUCCESS),
        "the old way is still there"
    );
}

/// Lesson 8, and §4.4.
#[test]
fn nobody_gets_a_session_of_somebody_else() {
    let as_romeo = authenticate("PLAIN", "romeo@im.example.com\0juliet\0r0m30myr0m30", BIND2);
    assert_eq!(Talk::extensible().say(&as_romeo), failure("invalid-authzid"));

    let mut talk = Talk::new(Some(ChannelBindings::none()), |config| {
        config.feature_level = Arc::new(3.into());
    });
    talk.say(&OPEN.replacen(" to=", " from='romeo@im.example.com' to=", 1));
    let heard = talk.say(&juliet(BIND2));
    assert!(
        heard.starts_with("<failure xmlns='urn:xmpp:sasl:2'><invalid-authzid "),
        "{heard}"
    );
    assert!(!heard.contains("bound"), "{heard}");
}

/// §2.4
#[test]
fn nothing_else_may_come_while_somebody_authenticates() {
    for other in [
        juliet(""),
        plain("juliet", "r0m30myr0m30"),
        "<response xmlns='urn:ietf:params:xml:ns:xmpp-sasl'>AGE=</response>".to_owned(),
        RESUME.to_owned(),
        "<presence/>".to_owned(),
        "<x xmlns='urn:y'/>".to_owned(),
    ] {
        let mut talk = Talk::extensible();
        assert!(
            talk.say(&authenticate("SCRAM-SHA-1", "n,,n=juliet,r=abc", ""))
                .starts_with("<challenge ")
        );
        assert_eq!(
            talk.say(&other),
            stream_error_text("not-authorized", "an authentication is going on"),
            "{other}"
        );
    }
    for (space, may_come) in [(" ", false), ("\n\n", false), ("\n", true)] {
        let mut talk = Talk::extensible();
        assert_eq!(talk.say(space), "", "nobody has begun");
        talk.say(&authenticate("SCRAM-SHA-1", "n,,n=juliet,r=abc", ""));
        let heard = talk.say(space);
        assert_eq!(heard.contains("<bad-format "), !may_come, "{space:?}: {heard}");
        assert_eq!(talk.say(space).is_empty(), !may_come, "one line has one end");
    }
    let mut talk = Talk::extensible();
    talk.say(&authenticate("SCRAM-SHA-1", "n,,n=juliet,r=abc", ""));
    assert_eq!(
        talk.say("<abort xmlns='urn:xmpp:sasl:2'><text>enough</text></abort>"),
        failure("aborted")
    );
    assert!(talk.say(&juliet(BIND2)).contains("<bound "));
}

/// §4.8
#[test]
fn somebody_authenticates_once() {
    for again in [juliet(""), plain("juliet", "r0m30myr0m30")] {
        let mut talk = Talk::extensible();
        talk.say(&juliet(""));
        assert_eq!(
            talk.say(&again),
            stream_error_text("not-authorized", "this stream has authenticated")
        );
    }
}

/// RFC 6120 §6.4.5: both ways are counted together.
#[test]
fn failures_are_counted_as_in_the_old_way() {
    let mut talk = Talk::extensible();
    for _ in 0..3 {
        assert_eq!(
            talk.say(&authenticate("PLAIN", "\0juliet\0paris", "")),
            failure("not-authorized")
        );
    }
    let heard = talk.say(&plain("juliet", "paris"));
    assert!(
        heard.ends_with(&stream_error_text(
            "policy-violation",
            "too many failed authentications"
        )),
        "{heard}"
    );
}

/// XEP-0484 §3.2 to §3.4
#[test]
fn a_token_is_given_and_taken() {
    let token = "<token xmlns='urn:xmpp:fast:0' expiry='2023-11-14T22:13:20Z' token='another'/>";
    let request = "<request-token xmlns='urn:xmpp:fast:0' mechanism='HT-SHA-256-NONE'/>";
    assert_eq!(
        Talk::extensible().say(&juliet(&format!("{AGENT}{request}"))),
        format!("{}{BOUND_FEATURES}", success("juliet@im.example.com", token))
    );
    // Without an id there would be nobody to give it to, and there are no others.
    for useless in [
        request.to_owned(),
        format!("{AGENT}{}", request.replace("HT-SHA-256-NONE", "PLAIN")),
    ] {
        assert!(!Talk::extensible().say(&juliet(&useless)).contains("<token "));
    }

    let secret = crate::sasl::Secret::new(Password::new("unused").unwrap());
    let (exchange, initial) = crate::sasl::ClientExchange::with_token("juliet", "juliet's token", &[], secret);
    let initial = BASE64.encode(initial);
    let said = format!(
        "<authenticate xmlns='urn:xmpp:sasl:2' mechanism='HT-SHA-256-NONE'><initial-response>{initial}</initial-response>\
         {AGENT}{BIND2}<fast xmlns='urn:xmpp:fast:0'/></authenticate>"
    );
    let heard = Talk::extensible().say(&said);
    let (_, proof) = heard
        .split_once("<additional-data>")
        .unwrap_or_else(|| panic!("{heard}"));
    let proof = BASE64.decode(proof.split_once('<').unwrap().0).unwrap();
    assert!(exchange.success(Some(&proof)).is_ok());
    assert!(heard.contains("<bound "), "{heard}");
}

impl Talk {
    /// As [`Self::extensible`], with two hash functions enabled; the client has said that it is juliet, who has keys
    /// for one.
    fn imported() -> (Self, String) {
        let mut talk = Self::new(Some(ChannelBindings::none()), |config| {
            config.feature_level = Arc::new(3.into());
            config.mechanisms.insert(0, Mechanism::scram(ScramHash::Sha256));
        });
        let features = talk.say(&OPEN.replacen(" to=", " from='juliet@im.example.com' to=", 1));
        (talk, features)
    }
}

/// §2.1; XEP-0480 §2.1
#[test]
fn who_says_who_it_is_is_offered_what_its_account_can_use() {
    let (_, features) = Talk::imported();
    let (old, new) = features.split_once("<authentication ").unwrap();
    assert!(old.contains("<mechanism>SCRAM-SHA-256</mechanism><mechanism>SCRAM-SHA-1</mechanism>"));
    assert!(
        !new.contains("<mechanism>SCRAM-SHA-256<") && new.contains("<mechanism>SCRAM-SHA-1<"),
        "{new}"
    );
    assert!(
        new.contains("<upgrade xmlns='urn:xmpp:sasl:upgrade:0'>UPGR-SCRAM-SHA-256</upgrade>"),
        "{new}"
    );
    // Lesson 11: nobody in particular, and nobody at all, are offered everything.
    for from in ["", " from='tybalt@im.example.com'", " from='nurse@im.example.com'"] {
        let mut talk = Talk::new(Some(ChannelBindings::none()), |config| {
            config.feature_level = Arc::new(3.into());
            config.mechanisms.insert(0, Mechanism::scram(ScramHash::Sha256));
        });
        let features = talk.say(&OPEN.replacen(" to=", &format!("{from} to="), 1));
        let (_, new) = features.split_once("<authentication ").unwrap();
        assert!(
            new.contains("<mechanism>SCRAM-SHA-256<") && !new.contains("<upgrade "),
            "{new}"
        );
    }
}

/// An imported account gets the keys it lacks from a client that says its password, whichever way it speaks.
#[test]
fn a_password_that_was_right_gives_the_keys_that_are_missing() {
    let (mut talk, _) = Talk::imported();
    let heard = talk.say(&juliet(""));
    assert!(
        heard.starts_with("[juliet@im.example.com][Complete juliet@im.example.com [Sha256]]<success "),
        "{heard}"
    );
    let mut old = Talk::new(Some(ChannelBindings::none()), |config| {
        config.mechanisms.insert(0, Mechanism::scram(ScramHash::Sha256));
    });
    old.say(OPEN);
    let heard = old.say(&plain("juliet", "r0m30myr0m30"));
    assert!(heard.contains("[Complete juliet@im.example.com [Sha256]]"), "{heard}");
}

/// XEP-0480 §3, example 5; and what a client may get wrong in it.
#[test]
fn a_client_brings_the_keys_that_are_missing() {
    let begin = || {
        let (mut talk, _) = Talk::imported();
        let secret = crate::sasl::Secret::new(Password::new("r0m30myr0m30").unwrap());
        let (mut exchange, initial) = crate::sasl::ClientExchange::start(
            Mechanism::scram(ScramHash::Sha1),
            "juliet",
            secret,
            crate::sasl::ClientBinding::Unsupported,
            &mut Seeded(5),
        )
        .unwrap();
        let wish = format!("<upgrade xmlns='urn:xmpp:sasl:upgrade:0'>UPGR-SCRAM-SHA-256</upgrade>{BIND2}");
        let heard = talk.say(&authenticate(
            "SCRAM-SHA-1",
            std::str::from_utf8(&initial).unwrap(),
            &wish,
        ));
        let (_, challenge) = heard.split_once('>').unwrap();
        let challenge = BASE64.decode(challenge.split_once('<').unwrap().0).unwrap();
        let response = BASE64.encode(exchange.challenge(&challenge).unwrap());
        let heard = talk.say(&format!("<response xmlns='urn:xmpp:sasl:2'>{response}</response>"));
        assert!(
            heard.contains("<continue xmlns='urn:xmpp:sasl:2'><additional-data>"),
            "{heard}"
        );
        assert!(
            heard.ends_with("<tasks><task>UPGR-SCRAM-SHA-256</task></tasks></continue>"),
            "{heard}"
        );
        talk
    };
    let next = "<next xmlns='urn:xmpp:sasl:2' task='UPGR-SCRAM-SHA-256'/>";
    let mut talk = begin();
    let heard = talk.say(next);
    let told = "<task-data xmlns='urn:xmpp:sasl:2'><salt xmlns='urn:xmpp:scram-upgrade:0' iterations='10000'>";
    let salt = heard.strip_prefix(told).unwrap_or_else(|| panic!("{heard}"));
    let salt = BASE64.decode(salt.split_once('<').unwrap().0).unwrap();
    let salted = ScramHash::Sha256.stretch(b"r0m30myr0m30", &salt, 10_000);
    let data = |hash: &[u8]| {
        let hash = BASE64.encode(hash);
        format!("<task-data xmlns='urn:xmpp:sasl:2'><hash xmlns='urn:xmpp:scram-upgrade:0'>{hash}</hash></task-data>")
    };
    let heard = talk.say(&data(salted.as_slice()));
    assert!(
        heard.starts_with("[AddKeys juliet@im.example.com Sha256][Carbons]<success "),
        "{heard}"
    );
    assert!(
        heard.contains("<bound ") && !heard.contains("<additional-data>"),
        "{heard}"
    );

    // Whoever does something else has not authenticated.
    for (said, condition) in [
        (data(salted.as_slice()), "malformed-request"),
        (next.replace("256", "512"), "malformed-request"),
        ("<abort xmlns='urn:xmpp:sasl:2'/>".to_owned(), "aborted"),
    ] {
        let mut talk = begin();
        assert!(talk.say(&said).contains(&format!("<{condition} ")), "{said}");
        assert!(talk.say(BIND).contains("<not-authorized "), "{said}");
    }
    let mut talk = begin();
    talk.say(next);
    assert!(talk.say(&data(b"short")).contains("<malformed-request "));
    assert!(begin().say("<presence/>").contains("<not-authorized "));
}

/// XEP-0178 §2, in both ways of speaking.
#[test]
fn a_certificate_lets_in_whom_it_names() {
    use crate::sasl::CertifiedName;
    let name = |jid: &str| CertifiedName::Address(BareJid::parse(jid).unwrap());
    let talk = |names: Vec<CertifiedName>| {
        let channel = ChannelBindings::none().with_client(names);
        let mut talk = Talk::new(Some(channel), |config| config.feature_level = Arc::new(3.into()));
        let features = talk.say(OPEN);
        (talk, features)
    };
    let external = |authzid: &str| auth("EXTERNAL", authzid).replace("></auth>", ">=</auth>");
    let (mut one, features) = talk(vec![name("juliet@im.example.com")]);
    assert_eq!(
        features.matches("<mechanism>EXTERNAL</mechanism>").count(),
        2,
        "{features}"
    );
    assert_eq!(
        one.say(&external("")),
        format!("{SUCCESS}[juliet@im.example.com][Restart]")
    );
    let (mut one, _) = talk(vec![name("juliet@im.example.com")]);
    assert!(one.say(&authenticate("EXTERNAL", "", BIND2)).contains("<bound "));

    let both = || talk(vec![name("juliet@im.example.com"), name("tybalt@im.example.com")]).0;
    assert_eq!(both().say(&external("")), sasl_failure("invalid-authzid"));
    assert!(both().say(&external("juliet@im.example.com")).starts_with(SUCCESS));
    // There is no such account.
    assert_eq!(
        both().say(&external("tybalt@im.example.com")),
        sasl_failure("not-authorized")
    );
    assert_eq!(
        both().say(&external("romeo@im.example.com")),
        sasl_failure("invalid-authzid")
    );

    let (mut nobody, features) = talk(vec![name("juliet@example.net")]);
    assert!(!features.contains("EXTERNAL"));
    assert_eq!(nobody.say(&external("")), sasl_failure("invalid-mechanism"));
}
