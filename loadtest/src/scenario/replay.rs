//! Replay: one MQTT client works off the backlog that `readings` has left in a stream.

use std::{collections::HashMap, time::Duration};

use anyhow::{Context, bail};
use clap::Args;
use heronry_mqtt::{Ack, Packet, QoS};
use serde::Serialize;
use tokio::time::timeout;

use super::readings::reading_in;
use crate::{
    fleet::Fleet,
    measure::{generator::Watch, process::Process},
    mqtt::{Client, DEFAULT_SERVER},
    options::{OutputOptions, ServerOptions},
    report::{Report, Rows, Tabular, bytes, row},
};

/// The rest counts as missing when nothing has arrived for this long.
const PATIENCE: Duration = Duration::from_secs(60);

/// Takes the readings of the scenario `readings` from a queue and acknowledges them: records per second, whether each
/// device's are complete and in order, and the server's memory.
#[derive(Debug, Args)]
#[command(mut_arg("server", |server| server.default_value(DEFAULT_SERVER)))]
pub struct ReplayOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    /// The stream and the consumer.
    #[arg(long, value_name = "STREAM/CONSUMER")]
    pub queue: String,
    /// The records to take.
    #[arg(long)]
    pub count: u64,
}

/// What was found.
#[derive(Debug, Serialize)]
pub struct Replay {
    #[allow(missing_docs, reason = "said by its name")]
    pub records_per_second: f64,
    /// Records that were not the next of their device.
    pub misplaced: u64,
    /// The server's anonymous memory after each tenth of the records; empty when its id was not given.
    pub server_bytes: Vec<u64>,
}

/// Subscribes and takes the records.
///
/// # Errors
/// When the client is refused or loses its connection, or records are missing.
pub async fn run(options: &ReplayOptions) -> anyhow::Result<Report<Replay>> {
    let mut client = Client::connect(&Fleet::new(&options.server, false)?, 0, None).await?;
    let (watch, process) = (Watch::start()?, options.server.process());
    let queue = format!("$queue/{}", options.queue);
    client.subscribe(queue.into(), QoS::AtLeastOnce).await?;
    let (mut next, mut taken, mut misplaced, mut server_bytes) = (HashMap::new(), 0, 0, Vec::new());
    while taken < options.count {
        let packets = timeout(PATIENCE, client.read()).await;
        for packet in packets.with_context(|| format!("{} records are missing", options.count - taken))?? {
            let Packet::Publish(message) = packet else {
                bail!("the consumer received {packet:?}")
            };
            let (device, number) = reading_in(&message).context("a record is no reading")?;
            misplaced += u64::from(next.insert(device, number + 1).unwrap_or(0) != number);
            client.queue(&Packet::PubAck(Ack::new(message.id)));
            taken += 1;
        }
        client.flush().await?;
        if taken * 10 / options.count > server_bytes.len() as u64 {
            let sample = process.as_ref().map(Process::sample).transpose()?;
            server_bytes.extend(sample.map(|sample| sample.anonymous_bytes));
        }
    }
    let verdict = watch.end()?;
    let found = Replay {
        records_per_second: taken as f64 / verdict.wall_seconds,
        misplaced,
        server_bytes,
    };
    Ok(Report::new("replay", found, verdict))
}

impl Tabular for Replay {
    fn rows(&self) -> Rows {
        let mut rows = vec![
            row("records per second", format!("{:.0}", self.records_per_second)),
            row("out of their device's order", self.misplaced.to_string()),
        ];
        let most = self.server_bytes.iter().max();
        rows.extend(most.map(|most| row("server memory at most", bytes(*most as f64))));
        rows
    }
}
