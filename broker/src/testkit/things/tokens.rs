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
