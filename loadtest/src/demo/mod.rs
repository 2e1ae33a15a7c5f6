//! Demo: a small waterworks, with which a broker of `heronry run --try` has something to show (`docs/start/first-steps.md`).
//!
//! `broker` makes its accounts and its policy through the admin API, `devices` are its MQTT clients, and `staff` its
//! XMPP clients and things. `maker` records, commands and updates them.

mod broker;
mod devices;
mod maker;
mod staff;

use std::{path::PathBuf, time::Duration};

use anyhow::Context as _;
use tokio::{task::JoinSet, time::sleep};

use self::{
    broker::Broker,
    devices::{Device, TENANT},
    staff::Staff,
};

/// The role of the accounts that [`POLICY`] confines.
const DEVICE_ROLE: &str = "demo-device";

const POLICY: &str = r##"# From `heronry-loadtest demo`. Only its own devices are confined.
[[rule]]
who = ["*", "anonymous"]
except_who = ["role:demo-device"]
allow = ["publish", "subscribe"]
topics = ["#", "$SYS/#"]

# A device stays below its site and its name,
[[rule]]
who = ["role:demo-device"]
allow = ["publish", "subscribe"]
topics = ["plant/${attribute.site}/${account}/#"]

# and gives no commands.
[[rule]]
who = ["role:demo-device"]
deny = ["publish"]
topics = ["plant/+/+/command"]

[[topics]]
filter = "plant/#"
keep = 60
"##;

/// Fills a broker of `heronry run --try` with a small fleet of MQTT and XMPP devices, until Ctrl-C.
#[derive(Clone, Debug, clap::Args)]
pub struct DemoOptions {
    /// The broker's data directory, which says where it listens.
    #[arg(
        long,
        value_name = "DIR",
        env = "HERONRY_STORAGE__DATA",
        default_value = "heronry-data"
    )]
    pub data: PathBuf,
    /// End after this time, such as 5m.
    #[arg(long = "for", value_name = "TIME", value_parser = humantime::parse_duration)]
    pub time: Option<Duration>,
}

/// A fleet that goes on until this is dropped.
#[derive(Debug)]
pub struct Demo(JoinSet<()>);

/// Starts the fleet and keeps it going.
///
/// # Errors
/// Those of [`Demo::start`].
pub async fn run(options: &DemoOptions) -> anyhow::Result<()> {
    let _demo = Demo::start(options).await?;
    println!("The fleet is running: look at it in the console. Ctrl-C ends it; its accounts, topics and streams stay.");
    sleep(options.time.unwrap_or(Duration::MAX)).await;
    Ok(())
}

impl Demo {
    /// Makes what the broker lacks and connects the fleet, printing a line for each step. It replaces no account and no
    /// policy.
    ///
    /// # Errors
    /// When no broker runs with `--try` in that directory, or it refuses a step.
    pub async fn start(options: &DemoOptions) -> anyhow::Result<Self> {
        let broker = Broker::find(&options.data)?;
        let (domain, mut demo) = (&broker.domain, Self(JoinSet::new()));
        match broker
            .add(&format!("[[domain]]\nname = '{domain}'\npolicy = '''\n{POLICY}'''"))
            .await?
        {
            true => println!("{domain} has a policy that confines the fleet's devices, and no other account."),
            false => println!("{domain} keeps the policy that it has, which may refuse the fleet."),
        }
        let quotas = "quotas = { connections = 5, messages_per_second = 100, stored_bytes = '100MiB' }";
        broker
            .add(&format!("[[domain]]\nname = '{TENANT}'\nisolated = true\n{quotas}"))
            .await?;
        broker.ban("192.0.2.0/24").await?;
        maker::prepare(&broker).await?;
        demo.connect_devices(&broker).await?;
        let staff = Staff::connect(&broker).await.context("connecting the XMPP clients")?;
        demo.0.spawn(staff.work());
        if broker.mqtt.is_some() {
            maker::run_fleet(&broker).await?;
        }
        maker::share(&broker).await?;
        Ok(demo)
    }

    async fn connect_devices(&mut self, broker: &Broker) -> anyhow::Result<()> {
        let Some(server) = broker.mqtt else {
            println!("There are no MQTT devices, because the broker has no MQTT listener without TLS.");
            return Ok(());
        };
        let devices = Device::all(server, &broker.domain, &broker.password);
        let count = devices.len();
        for mut device in devices {
            broker
                .add_account(&device.account(), device.role(), device.site)
                .await?;
            let connection = device.begin().await?;
            self.0.spawn(device.live(connection));
        }
        println!("{count} MQTT clients have accounts: pumps, meters, a valve that sleeps, and their backend.");
        println!("Ask the console why: pump-6 loses its link, meter-11 breaks a rule, meter-12 has a wrong password.");
        Ok(())
    }
}

/// A value that swings slowly around `mean`, differently for each `seed`, with two decimals.
fn swinging(mean: f64, seed: u32) -> f64 {
    let seconds = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
    let wave = |period: f64| (seconds / period + f64::from(seed) * 1.7).sin();
    (mean * (100.0 + 12.0 * wave(11.0) + 4.0 * wave(2.3))).round() / 100.0
}
