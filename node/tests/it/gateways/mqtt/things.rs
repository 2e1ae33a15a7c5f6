//! Things over MQTT: their page with mosquitto's clients, and shadows with the device SDK of AWS.

use super::*;

#[test]
fn the_page_works_as_written() {
    guide::follow(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/things/things-mqtt.md"));
}

#[test]
fn the_device_sdk_of_aws_uses_a_shadow() {
    let venv = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/venv.sh"))
        .arg(format!("{INTEROP}/gateways/shadows-requirements.txt"))
        .output();
    let with_sdk = ended(venv.unwrap()).ok().stdout;
    let place = place().with(&[
        "--set=tls.client_ca=ca.pem",
        "--set=tls.certificate=broker.pem",
        "--set=tls.key=broker.key",
    ]);
    let (directory, (authority, pem)) = (place.directory.path(), authority("ours"));
    fs::write(directory.join("ca.pem"), pem).unwrap();
    let clients = ["lamp", "juliet", "romeo"].map(|user| (user, format!("{user}.localhost")));
    for (file, name) in clients.into_iter().chain([("broker", place.ip.to_string())]) {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new([name]).unwrap().signed_by(&key, &authority);
        fs::write(directory.join(format!("{file}.pem")), certificate.unwrap().pem()).unwrap();
        fs::write(directory.join(format!("{file}.key")), key.serialize_pem()).unwrap();
    }
    let _broker = place.start();
    add_users(&place, &["lamp", "juliet", "romeo"]);
    let mut claim = script(&python(), "claimed_lamp.py", &place);
    assert_eq!(checks(claim.current_dir(directory)), 1);
    assert_eq!(
        checks(script(with_sdk.trim(), "shadows.py", &place).current_dir(directory)),
        6
    );
}

#[test]
fn models_of_zigbee2mqtt_are_read_as_jinja2_reads_them() {
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/test-zigbee2mqtt.sh"));
    let said = ended(script.args([env!("CARGO_BIN_EXE_heronry"), "sample"]).output().unwrap())
        .ok()
        .stdout;
    assert!(said.contains(" 0 wrong in silence"), "{said}");
}
