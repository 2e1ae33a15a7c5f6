//! A light and its switch that work without their broker. With `PASSWORD` set, and `KEY` for the light:
//!
//! ```text
//! cargo run -p heronry-client --features serverless --example stairwell light  light@example.org switch@example.org
//! cargo run -p heronry-client --features serverless --example stairwell switch switch@example.org light@example.org
//! ```
//!
//! The switch toggles the light for each line that it reads.

use std::{
    env,
    error::Error,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use heronry_client::{
    Options, Password, RequestError,
    jid::BareJid,
    serverless::Serverless,
    things::{Owner, Thing},
};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

/// Both devices begin with these options.
pub fn with_peer(options: Options, peer: BareJid, keys: &Path) -> Result<Options, Box<dyn Error>> {
    Ok(options.serverless(Serverless::default().peer(peer)?.keep_in(keys)?))
}

/// A thing with one relay.
pub fn light(options: Options, key: &str) -> Thing {
    let is_on = Arc::new(AtomicBool::new(false));
    let relay = is_on.clone();
    Thing::new(options)
        .tag("KEY", key)
        .sensor("On", "", move || is_on.load(Relaxed))
        .control("On", move |on| relay.store(on, Relaxed))
}

/// Returns whether the light is on now.
pub async fn toggle(switch: &Owner, light: &BareJid) -> Result<bool, RequestError> {
    let fields = switch.read(light, &["On"]).await?.fields;
    let is_on = fields.iter().any(|field| field.value.boolean() == Some(true));
    switch.set(light, "On", !is_on).await?;
    Ok(!is_on)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let [role, account, peer] = &arguments[..] else {
        return Err("usage: stairwell light|switch ACCOUNT PEER".into());
    };
    let (account, peer) = (BareJid::parse(account)?, BareJid::parse(peer)?);
    let options = Options::new(account, Password::new(&env::var("PASSWORD")?)?);
    let options = with_peer(options, peer.clone(), Path::new(&format!("{role}.keys")))?;
    if role == "light" {
        let light = light(options, &env::var("KEY")?).start().await?;
        println!("claim me: {}", light.label());
        return Ok(light.run().await?);
    }
    let (switch, mut lines) = (Owner::connect(options).await?, BufReader::new(stdin()).lines());
    while lines.next_line().await?.is_some() {
        println!("{:?}", toggle(&switch, &peer).await);
    }
    Ok(())
}
