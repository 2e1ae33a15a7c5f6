//! The owner's side of the `bootstrap` example: gives a device an account of its own, and all devices their settings:
//! `cargo run -p heronry-client --example assign -- ACCOUNT PASSWORD SERVICE SERIAL FACTORY_ACCOUNT DEVICE_ACCOUNT
//! DEVICE_PASSWORD`
//!
//! `docs/access/bootstrap.md` explains it.

use std::{env, error::Error};

use heronry_client::{Options, Password};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [account, password, service, serial, factory, own, own_password] = &arguments[..] else {
        return Err(
            "usage: assign ACCOUNT PASSWORD SERVICE SERIAL FACTORY_ACCOUNT DEVICE_ACCOUNT DEVICE_PASSWORD".into(),
        );
    };
    let options = Options::new(BareJid::parse(account)?, Password::new(password)?);
    let (client, _) = Client::connect(options).await?;
    let devices = client.pubsub(BareJid::parse(service)?);
    let (factory, own) = (BareJid::parse(factory)?, BareJid::parse(own)?);
    assign(&devices, serial, &factory, &own, own_password).await?;
    configure(&devices, "report every 60 s").await?;
    client.close().await;
    Ok(())
}

// From here on it is what the guide shows.
use heronry_client::{
    Client, RequestError,
    jid::BareJid,
    pubsub::{AccessModel, Affiliation, Item, NodeConfig, Service},
    xml::Element,
};

const NS: &str = "urn:example:bootstrap:1";

/// Assigns an account to a device. The account exists: `heronry user add`, or registration.
pub async fn assign(
    devices: &Service,
    serial: &str,
    factory_account: &BareJid,
    account: &BareJid,
    password: &str,
) -> Result<(), RequestError> {
    let configuration = Element::new("node", NS)
        .with_attr("service", devices.address().as_str())
        .with_attr("id", "configuration");
    let assignment = Element::new("assignment", NS)
        .with_attr("jid", account.as_str())
        .with_attr("password", password)
        .with_child(configuration);
    // A password is in it: nobody but the device may read. The first assignment makes the node, later ones replace it.
    let secret = NodeConfig::new().access(AccessModel::Whitelist).max_items(1);
    let node = devices.node(serial);
    node.publish_if(&secret, [&Item::named("current", assignment)]).await?;
    node.affiliate(factory_account, Affiliation::Member).await
}

/// Configures every device.
pub async fn configure(devices: &Service, interval: &str) -> Result<(), RequestError> {
    let settings = Element::new("settings", NS).with_text(interval);
    let latest = NodeConfig::new().max_items(1);
    let node = devices.node("configuration");
    node.publish_if(&latest, [&Item::named("current", settings)]).await
}
