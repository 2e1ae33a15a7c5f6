//! `heronry-loadtest`: see [`heronry_loadtest`].

use std::{future::Future, io::Write, process::ExitCode};

use anyhow::Context;
use clap::Parser;
use heronry_loadtest::{
    bikes, crowd, demo,
    measure::machine,
    options::{Options, OutputOptions, Scenario},
    plan,
    report::{Report, Tabular},
    run::Failure,
    scenario::{
        bystander, check, fanout, floor, hostile, idle, login, messages, mixed, mqtt, overload, readings, replay, room,
        steady, storm, telemetry, things,
    },
};
use serde::Serialize;

fn main() -> ExitCode {
    match run(Options::parse().scenario) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let code = error.downcast_ref().map(Failure::exit_code);
            let sentence = format!("{error:#}");
            let needs_tls = code.is_none() && sentence.contains("the server requires TLS");
            let advice = if needs_tls { ": use --tls starttls" } else { "" };
            eprintln!("heronry-loadtest: {sentence}{advice}");
            code.map_or(ExitCode::FAILURE, ExitCode::from)
        }
    }
}

fn run(scenario: Scenario) -> anyhow::Result<()> {
    match scenario {
        Scenario::Run(options) => Ok(heronry_loadtest::run::command(&options)?),
        Scenario::Idle(options) => measured(options.server.pin, &options.output, idle::run(&options)),
        Scenario::Messages(options) => measured(options.server.pin, &options.output, messages::run(&options)),
        Scenario::Login(options) => measured(options.server.pin, &options.output, login::run(&options)),
        Scenario::Things(options) => measured(options.server.pin, &options.output, things::run(&options)),
        Scenario::Floor(options) => match options.subscribers {
            Some(subscribers) => measured(options.pin, &options.output, floor::fanout(&options, subscribers)),
            None => measured(options.pin, &options.output, floor::run(&options)),
        },
        Scenario::Fanout(options) => match (options.part, &options.node) {
            (Some(part), Some(node)) => on_one_event_loop(options.server.pin, fanout::part(&options, part, node)),
            _ => measured(options.server.pin, &options.output, fanout::run(&options)),
        },
        Scenario::Room(options) => measured(options.server.pin, &options.output, room::run(&options)),
        Scenario::Bystander(options) => measured(options.server.pin, &options.output, bystander::run(&options)),
        Scenario::Telemetry(options) => measured(options.server.pin, &options.output, telemetry::run(&options)),
        Scenario::Mixed(options) => measured(options.server.pin, &options.output, mixed::run(&options)),
        Scenario::Steady(options) => measured(options.server.pin, &options.output, steady::run(&options)),
        Scenario::Storm(options) => measured(options.server.pin, &options.output, storm::run(&options)),
        Scenario::Hostile(options) => measured(options.server.pin, &options.output, hostile::run(&options)),
        Scenario::Overload(options) => measured(options.server.pin, &options.output, overload::run(&options)),
        Scenario::Mqtt(options) => measured(options.server.pin, &options.output, mqtt::run(&options)),
        Scenario::MqttIdle(options) => measured(options.server.pin, &options.output, mqtt::idle(&options)),
        Scenario::Readings(options) => measured(options.server.pin, &options.output, readings::run(&options)),
        Scenario::Replay(options) => measured(options.server.pin, &options.output, replay::run(&options)),
        Scenario::Crowd(options) => on_one_event_loop(options.server.pin, crowd::run(&options)),
        Scenario::Scenarios(options) => heronry_loadtest::shipped::run(&options),
        Scenario::Compare(options) => heronry_loadtest::compare::run(&options),
        Scenario::Merge(options) => heronry_loadtest::compare::merge(&options),
        Scenario::Page(options) => heronry_loadtest::compare::page(&options),
        Scenario::Plan(options) => plan::run(&options),
        Scenario::Bikes(options) => on_one_event_loop(None, bikes::run(&options)),
        Scenario::Demo(options) => on_one_event_loop(None, demo::run(&options)),
        Scenario::Check(options) => check::run(&options),
        Scenario::Relay => floor::relay(),
    }
}

/// Runs a scenario on one event loop and prints what it found.
fn measured<R: Serialize + Tabular>(
    pin: Option<usize>,
    output: &OutputOptions,
    scenario: impl Future<Output = anyhow::Result<Report<R>>>,
) -> anyhow::Result<()> {
    let report = on_one_event_loop(pin, scenario)?;
    if let Some(path) = &output.json {
        report
            .write_json(path)
            .with_context(|| format!("writing {}", path.display()))?;
    }
    if output.json.as_deref() != Some("-".as_ref()) {
        std::io::stdout().write_all(report.table().as_bytes())?;
    }
    Ok(())
}

fn on_one_event_loop<T>(pin: Option<usize>, job: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    if let Some(processor) = pin {
        machine::pin(processor).with_context(|| format!("pinning to processor {processor}"))?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    tokio::task::LocalSet::new().block_on(&runtime, job)
}
