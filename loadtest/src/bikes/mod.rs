//! Bike rental: e-bikes that reach the broker through their riders' phones, stations, and an owner with a live map
//! (`docs/things/bikes.md`).
//!
//! [`run`] plays each step of the story and checks its outcome.

mod bike;
mod city;
mod coap;
mod json;
mod page;
mod phone;
mod rental;

use std::{collections::HashSet, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context as _, ensure};
use tokio::{
    net::TcpListener,
    sync::Semaphore,
    task::JoinSet,
    time::{sleep, timeout},
};

use self::{json::Protocol, page::Map, rental::Rental};
use crate::measure::machine;

/// Bikes that are set up at a time.
const AT_ONCE: usize = 16;

/// How long a step may take.
const PATIENCE: Duration = Duration::from_secs(120);

/// A bike rental on Heronry: bikes behind phones, one-time codes, remote control, an aggregator and a live map.
#[derive(Clone, Debug, clap::Args)]
pub struct BikesOptions {
    /// A broker for the domain localhost, without accounts.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:5222")]
    pub server: SocketAddr,
    /// The broker's listener for MQTT with TLS. With it a third of the bikes speak MQTT.
    #[arg(long, value_name = "IP:PORT")]
    pub mqtt: Option<SocketAddr>,
    /// The broker's listener for CoAP with TLS. With it a ninth of the bikes speak CoAP.
    #[arg(long, value_name = "IP:PORT")]
    pub coap: Option<SocketAddr>,
    /// The certificate to trust (PEM).
    #[arg(long, value_name = "FILE")]
    pub ca: PathBuf,
    /// The secret of the registration key `bikes`, which makes all accounts.
    #[arg(long, env = "BIKES_SECRET", hide_env_values = true)]
    pub secret: String,
    /// How many bikes.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u16).range(1..=4000))]
    pub bikes: u16,
    /// Seconds between two reports of a bike.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=60))]
    pub report_seconds: u16,
    /// Where the owner's page is served. It has no login.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8080")]
    pub listen: SocketAddr,
    /// End after the checks, instead of riding on.
    #[arg(long)]
    pub once: bool,
}

/// Plays the story, printing a line for each step.
///
/// # Errors
/// The first step that fails.
pub async fn run(options: &BikesOptions) -> anyhow::Result<()> {
    let count = usize::from(options.bikes);
    let files = 4 * u64::from(options.bikes) + 100;
    ensure!(
        machine::open_files_max().is_none_or(|max| max >= files),
        "{count} bikes need {files} open files (ulimit -n)"
    );
    let listener = TcpListener::bind(options.listen)
        .await
        .with_context(|| format!("listening on {}", options.listen))?;
    let rental = Arc::new(Rental::open(options).await.context("opening the rental")?);
    let (_display, pubsub) = rental.add_display().await.context("connecting the display")?;
    let map = Map::follow(&pubsub, rental.report_interval).await?;
    println!("The owner's map is at http://{}/", listener.local_addr()?);
    let page = tokio::spawn(page::serve(listener, map.clone(), Arc::clone(&rental)));

    let _stations = for_each(city::STATIONS, &rental, async |rental, number| {
        rental.add_station(number).await
    })
    .await?;
    let bikes = for_each(count, &rental, async |rental, number| rental.add_bike(number).await).await?;
    let [mqtt, coap] = [Protocol::Mqtt, Protocol::Coap].map(|protocol| rental.speaking(protocol));
    println!(
        "{count} bikes and {} stations have made their accounts and are claimed; {mqtt} bikes speak MQTT, {coap} CoAP.",
        city::STATIONS
    );

    for_each(count, &rental, async |rental, number| rental.rent(number).await).await?;
    println!("{count} riders have unlocked a bike with a one-time code; none could use it twice or set the motor.");
    until("all bikes ride", || {
        (map.count(|bike| bike["Speed"] > 0.0) == count).then_some(())
    })
    .await?;

    let away: Vec<_> = bikes.iter().step_by(5).map(|(_, phone, _)| phone).collect();
    away.iter().for_each(|phone| phone.set_coverage(false));
    let mut reports = rental.set_assistance(3).await?;
    let mut confirmed = HashSet::new();
    while confirmed.len() < count {
        if confirmed.len() == count - away.len() {
            away.iter().for_each(|phone| phone.set_coverage(true));
        }
        let (bike, result) = timeout(PATIENCE, reports.recv())
            .await
            .ok()
            .flatten()
            .context("not all bikes confirm the assistance")?;
        result.with_context(|| format!("{bike} refuses the assistance"))?;
        ensure!(confirmed.insert(bike), "a bike has carried out an order twice");
    }
    until("all motors assist", || {
        (map.count(|bike| bike["Assistance"] == 3.0) == count).then_some(())
    })
    .await?;
    println!(
        "One order has set the assistance of {count} bikes; {} of them were out of coverage and confirmed later.",
        away.len()
    );

    let speed = until("the aggregator publishes", || {
        map.mean_speed().filter(|speed| *speed > 0.0)
    })
    .await?;
    println!("The broker's aggregator has a mean speed of {speed:.1} km/h.");
    if options.once {
        return Ok(());
    }
    println!("The bikes ride on. Ctrl-C ends it.");
    while !page.is_finished() {
        bikes
            .iter()
            .for_each(|(bike, phone, _)| phone.set_coverage(city::has_coverage(bike.position())));
        sleep(Duration::from_secs(1)).await;
    }
    page.await?.context("serving the page")
}

/// Runs a job for each number below `count`, some at a time.
async fn for_each<T: Send + 'static, F>(
    count: usize,
    rental: &Arc<Rental>,
    job: impl Fn(Arc<Rental>, usize) -> F,
) -> anyhow::Result<Vec<T>>
where
    F: Future<Output = anyhow::Result<T>> + Send + 'static,
{
    let (mut jobs, turns) = (JoinSet::new(), Arc::new(Semaphore::new(AT_ONCE)));
    for number in 0..count {
        let (job, turns) = (job(Arc::clone(rental), number), Arc::clone(&turns));
        jobs.spawn(async move {
            let _turn = turns.acquire().await?;
            timeout(PATIENCE, job).await?
        });
    }
    let mut results = Vec::with_capacity(count);
    while let Some(result) = jobs.join_next().await {
        results.push(result??);
    }
    Ok(results)
}

async fn until<T>(what: &str, look: impl Fn() -> Option<T>) -> anyhow::Result<T> {
    let looking = async {
        loop {
            match look() {
                Some(found) => return found,
                None => sleep(Duration::from_millis(100)).await,
            }
        }
    };
    timeout(PATIENCE, looking)
        .await
        .with_context(|| format!("waiting until {what}"))
}
