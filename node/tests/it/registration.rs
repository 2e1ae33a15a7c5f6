//! Registration keys with real processes: a quota, an invitation, and batches.

use std::{fs, time::Duration};

use heronry_client::{
    Client, Options, Password, RegisterError, Registration, Server, Tls, Trust, jid::BareJid, stanza::Condition,
};
use tokio::time::{sleep, timeout};

use crate::{
    fleet::until,
    process::{PATIENCE, Place},
};

const FLAGS: [&str; 4] = [
    "--set=registration.signed=true",
    "--set=registration.invitations=admins",
    "--set=auth.mechanisms=SCRAM-SHA-1",
    "--set=limits.rate.registrations_per_address_per_hour=1",
];

fn options(place: &Place, name: &str) -> Options {
    Options::new(
        BareJid::new(Some(name), "localhost").unwrap(),
        Password::new(name).unwrap(),
    )
    .server(Server::Address((place.ip, 5222).into()))
    .tls(Tls::StartTls(Trust::dangerous_accept_any()))
}

/// Tries until the answer is final.
async fn register(options: Options, registration: &Registration) -> Result<(), Condition> {
    let attempts = async {
        loop {
            match Client::register(&options, registration).await {
                Ok(()) => return Ok(()),
                Err(error) if error.is_transient() => sleep(Duration::from_millis(200)).await,
                Err(RegisterError::Refused(error)) => return Err(error.condition),
                Err(error) => panic!("{error}"),
            }
        }
    };
    timeout(PATIENCE, attempts).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_of_the_operator_registers_its_quota() {
    let place = Place::new().with(&FLAGS);
    let _broker = place.start();
    let secret = place.run(&["key", "add", "acme", "--quota", "2"]).ok().stdout;
    let key = Registration::Signed {
        key: "acme".to_owned(),
        secret: secret.trim().to_owned(),
    };
    for (name, expected) in [
        ("lamp1", Ok(())),
        ("lamp2", Ok(())),
        ("lamp3", Err(Condition::NotAllowed)),
    ] {
        assert_eq!(register(options(&place, name), &key).await, expected);
    }
    until("the key is used up", || {
        place.run(&["key", "list"]).stdout == "acme used-up 2/2 *\n"
    });
    assert_eq!(place.run(&["user", "list", "--count"]).ok().stdout.trim(), "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_of_the_operator_works_once() {
    let place = Place::new().with(&FLAGS);
    let _broker = place.start();
    let uri = place.run(&["key", "invite", "localhost"]).ok().stdout;
    let invitation = Registration::Invitation(uri.trim().rsplit('=').next().unwrap().to_owned());
    assert_eq!(
        register(options(&place, "juliet"), &Registration::Open).await,
        Err(Condition::NotAllowed)
    );
    for _start in 0..2 {
        Client::connect_or_register(options(&place, "juliet"), &invitation)
            .await
            .unwrap();
    }
    assert_eq!(
        register(options(&place, "romeo"), &invitation).await,
        Err(Condition::ItemNotFound)
    );
}

#[test]
fn a_batch_is_checked_whole_and_may_be_repeated() {
    let place = Place::new().with(&FLAGS);
    let _broker = place.start();
    let import = |text: &str| {
        fs::write(place.directory.path().join("keys.csv"), text).unwrap();
        place.run(&["key", "import", "keys.csv"])
    };
    let rows: String = (0..600).map(|key| format!("0123456789abcdef; sn{key}\r\n")).collect();
    let batch = format!("\u{feff}Secret; ID\r\n{rows}");
    for (wrong, expected) in [
        (format!("{batch}short;x"), "line 602: a secret has"),
        (format!("{batch}0123456789abcdef;sn0"), "is in line 2, too"),
        (format!("{batch}x"), "line 602 has 1 cells"),
        ("id,secret,qouta".to_owned(), "the header must"),
        (String::new(), "the header must"),
    ] {
        let refused = import(&wrong);
        assert!(
            refused.code == Some(2) && refused.stderr.contains(expected),
            "{refused:?}"
        );
    }
    assert_eq!(place.run(&["key", "list"]).ok().stdout, "");
    import(&batch).ok();
    place.run(&["key", "revoke", "sn0"]).ok();
    import(&batch).ok();
    let listed = place.run(&["key", "list"]).ok().stdout;
    assert_eq!(
        (listed.lines().count(), listed.lines().next()),
        (600, Some("sn0 revoked 0/1 *"))
    );
    assert_eq!(import("id,secret\nsn1,another secret than before").code, Some(12));
}
