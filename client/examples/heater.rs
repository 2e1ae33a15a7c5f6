//! A thing: `JID=heater@example.org PASSWORD=… KEY=… cargo run -p heronry-client --example heater`

use std::{env, error::Error};

use heronry_client::{Options, Password, jid::BareJid, things::Thing};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let account = BareJid::parse(&env::var("JID")?)?;
    let heater = Thing::new(Options::new(account, Password::new(&env::var("PASSWORD")?)?))
        .tag("SN", "4711")
        .tag("KEY", &*env::var("KEY")?)
        .sensor("Temperature", "°C", || 21.5)
        .control("On", |on: bool| println!("heating: {on}"))
        .start()
        .await?;
    println!("claim me: {}", heater.label());
    Ok(heater.run().await?)
}
