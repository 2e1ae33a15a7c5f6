use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64_URL;
use serde_json::{Value, json};

use super::jose::{canonical, seal, unseal};
use super::*;
use crate::random::testing::Seeded;

fn pair(seed: u64) -> KeyPair {
    KeyPair::from_pkcs8(&KeyPair::generate(&mut Seeded(seed))).unwrap()
}

fn application(key: &KeyPair) -> Application {
    Application {
        account: "ann@example.org".into(),
        key: key.public(),
        properties: [("name".into(), "Ånn \u{ffff}".into())].into(),
    }
}

#[test]
fn members_are_sorted_by_utf_16_and_strings_escaped_as_little_as_possible() {
    let value = json!({"\u{fb33}": 1, "\u{1f600}": [-2, null], "a": "\u{1f}\n\"/é\u{7f}"});
    let text = "{\"a\":\"\\u001f\\n\\\"/é\u{7f}\",\"\u{1f600}\":[-2,null],\"\u{fb33}\":1}";
    assert_eq!(canonical(&value).unwrap(), text);
    for number in [json!(0.5), json!(1_u64 << 53), json!(u64::MAX)] {
        assert!(canonical(&number).unwrap_err().to_string().contains("as a string"));
    }
}

#[test]
fn the_example_of_rfc_8037_verifies_and_has_its_thumbprint() {
    let key = json!({"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"});
    let key: Jwk = serde_json::from_value(key).unwrap();
    assert_eq!(key.thumbprint(), "kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k");
    let jws = Jws("eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc.hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg".into());
    assert_eq!(jws.verified_payload(&key).unwrap(), b"Example of Ed25519 signing");
}

#[test]
fn each_changed_byte_of_a_signed_document_is_detected() {
    let key = pair(1);
    let jws = key.sign(&application(&key)).unwrap();
    assert_eq!(jws.verify(&key.public()), Ok(application(&key)));
    for at in 0..jws.0.len() {
        let mut bytes = jws.0.clone().into_bytes();
        bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
        let changed = Jws(String::from_utf8(bytes).unwrap());
        assert!(changed.verify::<Application>(&key.public()).is_err(), "byte {at}");
    }
}

#[test]
fn a_signature_stands_for_one_key_one_algorithm_and_one_kind_of_document() {
    let key = pair(1);
    let jws = key.sign(&application(&key)).unwrap();
    assert!(jws.verify::<Application>(&pair(2).public()).is_err());
    let error = jws.verify::<AttestedProperties>(&key.public()).unwrap_err();
    assert_eq!(error.to_string(), r#"the signed text lacks "type": "properties""#);
    let payload = jws.0.split('.').nth(1).unwrap();
    let unsigned = Jws(format!("{}.{payload}.", BASE64_URL.encode(r#"{"alg":"none"}"#)));
    assert!(unsigned.verify::<Application>(&key.public()).is_err());
}

#[test]
fn a_key_on_p_256_signs() {
    let (algorithm, random) = (
        &ring::signature::ECDSA_P256_SHA256_FIXED_SIGNING,
        ring::rand::SystemRandom::new(),
    );
    let der = ring::signature::EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
    let key = KeyPair::from_pkcs8(der.as_ref()).unwrap();
    assert_eq!(key.public().algorithm(), "ES256");
    assert_eq!(
        key.sign(&application(&key)).unwrap().verify(&key.public()),
        Ok(application(&key))
    );
}

#[test]
fn a_sealed_key_opens_only_with_its_secret() {
    let der = KeyPair::generate(&mut Seeded(1));
    let sealed = seal(&[7; 32], der.clone(), &mut Seeded(9));
    assert!(!sealed.windows(32).any(|window| der.ends_with(window)));
    assert_eq!(unseal(&[7; 32], &sealed).unwrap().public(), pair(1).public());
    assert!(unseal(&[8; 32], &sealed).is_none());
}

#[test]
fn any_text_travels_in_an_element() {
    let application = application(&pair(1));
    let xml = element("apply", &application).to_bytes();
    let parsed = Element::parse(xml, &crate::xml::Limits::default()).unwrap();
    assert_eq!(content::<Application>(&parsed).unwrap(), application);
}

#[test]
fn amounts_and_times_are_read_strictly() {
    let amount = |text: &str| Decimal::try_from(text.to_owned()).ok().map(String::from);
    let read = ["0.002", "12", "1.50", "0.000001"].map(amount).map(Option::unwrap);
    assert_eq!(read, ["0.002", "12.00", "1.50", "0.000001"]);
    for wrong in ["", ".5", "1.", "-1", "+1", "1,5", "1e3", "0.0000001", &"9".repeat(40)] {
        assert_eq!(amount(wrong), None, "{wrong}");
    }
    let time = |text: &str| serde_json::from_value::<Time>(Value::from(text)).ok().map(String::from);
    assert_eq!(time("2027-01-31").unwrap(), "2027-01-31T00:00:00Z");
    assert_eq!(time("2027-01-31T12:00:00.5+01:00").unwrap(), "2027-01-31T11:00:00Z");
    assert_eq!(time("2027-02-30"), None);
}
