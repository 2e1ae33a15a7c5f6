//! The wildcards of `gateways/frame`, which webhooks and AMQP read.

use std::time::Duration;

use heronry_gateway::{Config, Credentials, Gateway, Secret};
use tokio::time::timeout;

use crate::process::{PATIENCE, Place};

const SECRET: &str = "a secret of the test";

#[tokio::test(flavor = "multi_thread")]
async fn a_value_that_is_accepted_after_the_end_of_its_session_comes_again() {
    let place = Place::new();
    let accept = format!("{}:5224", place.ip);
    let _broker = place.start_with(&[
        &format!("--set=gateway.accept={accept}"),
        &format!("--set=gateway.secret={SECRET}"),
    ]);
    let run = |line: &str| place.run(&Vec::from_iter(line.split(' '))).ok();
    run("user add juliet@localhost --password wherefore");
    let config = Config::new("localhost", accept.parse().unwrap(), Secret::new(SECRET.as_bytes()));
    let gateway = Gateway::new(config).unwrap();
    let login = async |credentials| gateway.login(&credentials, None).await.unwrap();
    let lasting = login(Credentials::password("juliet", "wherefore")).await;
    let token = lasting.create_token("reader", None).await.unwrap();
    let ending = login(Credentials::token(token.token)).await;
    let [first, second] = [&ending, &lasting].map(|session| {
        let wildcards = session.wildcards("reader", ["t/#"], Duration::from_secs(3600));
        wildcards.unwrap().unwrap()
    });

    let mut matches = first.subscribe().await.unwrap();
    run("publish t/1 21.5");
    let found = timeout(PATIENCE, matches.next()).await.unwrap().unwrap();
    lasting.revoke_token(&token.id).await.unwrap();
    timeout(PATIENCE, ending.closed()).await.unwrap();
    matches.accept(&found);
    assert!(matches.next().await.is_none());

    let mut matches = second.resume(0).await.unwrap();
    let again = timeout(PATIENCE, matches.next()).await.unwrap().unwrap();
    assert_eq!(again.value.id, found.value.id);
}
