//! Tokens, with a certificate and a key that were made for these tests.

use std::time::Duration;

use rsa::pkcs8::DecodePrivateKey;

use super::*;

const NS: &str = "urn:xmpp:iot:provisioning";

fn decrypted(challenge: &Element) -> String {
    let key = rsa::PrivateKey::from_pkcs8_der(include_bytes!("test-key.der")).unwrap();
    BASE64.encode(
        key.oaep_decrypt::<sha1::Sha1>(&BASE64.decode(payload(challenge).text()).unwrap())
            .unwrap(),
    )
}

fn response(challenge: &Element, secret: &str) -> String {
    result(
        challenge,
        &format!("<tokenChallengeResponse xmlns='{NS}'>{secret}</tokenChallengeResponse>"),
    )
}

fn token(broker: &mut Lone, holder: Conn) -> String {
    let certificate = BASE64.encode(include_bytes!("certificate.der"));
    let mut get = |payload: String| only(&broker.say(holder, &iq("get", SERVICE, &payload)));
    let challenge = get(format!("<getToken xmlns='{NS}'>{certificate}</getToken>"));
    let (number, secret) = (payload(&challenge).attr("seqnr").unwrap(), decrypted(&challenge));
    let issued = get(format!(
        "<getTokenChallengeResponse xmlns='{NS}' seqnr='{number}'>{secret}</getTokenChallengeResponse>"
    ));
    let token = payload(&issued).attr("token").unwrap();
    assert_eq!(
        payload(&get(format!(
            "<getCertificate xmlns='urn:nf:iot:prov:t:1.0' token='{token}'/>"
        )))
        .text(),
        certificate
    );
    token.to_owned()
}

#[test]
fn a_rule_for_a_token_holds_only_with_its_proof() {
    for (scope, attribute) in [
        ("fromService", "serviceToken"),
        ("fromDevice", "deviceToken"),
        ("fromUser", "userToken"),
    ] {
        let mut broker = lone(|_| {});
        let [lamp, owner, guest] = household(&mut broker);
        let token = token(&mut broker, guest);
        has(
            &broker.say(owner, &rule("canRead", true, &format!("<{scope} token='unknown'/>"))),
            "<item-not-found ",
        );
        has(
            &broker.say(owner, &rule("canRead", true, &format!("<{scope} token='{token}'/>"))),
            "type='result'",
        );
        let query = iq(
            "get",
            SERVICE,
            &CAN_READ.replace("/>", &format!(" {attribute}='other {token}'/>")),
        );

        // The device is challenged, and gets the secret from the caller.
        let first = only(&broker.say(lamp, &query));
        has(
            &broker.say(lamp, &response(&first, &decrypted(&first))),
            "result='true'",
        );
        let second = only(&broker.say(lamp, &query));
        has(
            &broker.say(lamp, &response(&second, &decrypted(&first))),
            "result='false'",
        );
        has(&broker.say(lamp, &query), "<tokenChallenge ");
        broker.pass(Duration::from_secs(31));
        has(&broker.heard(lamp), "result='false'");

        // The bridge challenges the caller itself, before it asks the thing.
        let read = iq(
            "get",
            TWIN,
            &format!("<req xmlns='urn:xmpp:iot:sensordata' seqnr='1' {attribute}='{token}'/>"),
        );
        let challenge = only(&broker.say(guest, &read));
        assert_eq!(broker.heard(lamp), "");
        broker.say(guest, &response(&challenge, &decrypted(&challenge)));
        let request = only(&broker.heard(lamp));
        broker.say(lamp, &result(&request, ""));
        has(&broker.heard(guest), "<accepted ");
    }
}

/// A component stands in for the things service of the other broker.
#[test]
fn a_token_of_a_partner_is_allowed_with_the_certificate_that_the_partner_gives() {
    let steps = "lamp/a connects managed\nowner/a connects managed\nthings.far.example/1 connects";
    let conversation = Conversation::read(steps).unwrap();
    let mut world = World::stage(Topology::Apart, 1, &conversation);
    conversation::play(&conversation, &mut world).unwrap();
    ask(&mut world, "lamp", "set", REGISTER);
    ask(&mut world, "owner", "set", CLAIM);
    world.quiet();
    let partner = FullJid::parse("things.far.example/1").unwrap();
    let allow = only(&rule("canRead", true, "<fromService token='things.far.example:abc'/>"));
    let answer = |world: &mut World| text(&world.hear(&full("owner")).unwrap());
    world.say(&full("owner"), &allow);
    has(&answer(&mut world), "<item-not-found ");

    world.configure(|config| {
        (config.trust.enabled, config.trust.partners) = (true, vec!["far.example".into()]);
        config.limits.things.answer_timeout = Duration::from_secs(2);
    });
    let certificate = BASE64.encode(include_bytes!("certificate.der"));
    for (given, expected) in [
        (None, "has not answered"),
        (Some("AAAA"), "no X.509"),
        (Some(&*certificate), "type='result'"),
    ] {
        world.say(&full("owner"), &allow);
        let asked = world.hear(&partner).unwrap();
        assert_eq!(payload(&asked).attr("token"), Some("things.far.example:abc"));
        if let Some(given) = given {
            let reply = only(&result(
                &asked,
                &format!("<certificate xmlns='{NS}'>{given}</certificate>"),
            ));
            world.say(&partner, &reply.with_attr("from", "things.far.example"));
        }
        has(&answer(&mut world), expected);
    }
    let query = CAN_READ.replace("/>", " serviceToken='things.far.example:abc'/>");
    world.say(&full("lamp"), &only(&iq("get", SERVICE, &query)));
    let challenge = world.hear(&full("lamp")).unwrap();
    world.say(&full("lamp"), &only(&response(&challenge, &decrypted(&challenge))));
    has(&text(&world.hear(&full("lamp")).unwrap()), "result='true'");
}
