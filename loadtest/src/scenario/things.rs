//! Things (XEP-0347, XEP-0324): the time of searches in a full registry, CPU time per decision, memory per registered
//! thing.
//!
//! Each account is a concentrator with self-owned nodes. Every page is checked against the tags that were registered.

use std::rc::Rc;

use anyhow::{Context, ensure};
use clap::Args;
use heronry_client::{Client, Request};
use heronry_xmpp::{
    jid::BareJid,
    xep::iot::{
        Generation::Xep,
        NodeRef, Selection, TagValue, Tags,
        provisioning::{Action, Query, Rule, Scope},
        registry,
        search::{Comparison, Condition, Found, Page, Search, Test},
        twin,
    },
    xml::Element,
};
use serde::Serialize;
use tokio::time::Instant;

use crate::{
    fleet::{Fleet, together},
    measure::{
        generator::Watch,
        latency::{Latencies, Summary},
        process::Process,
    },
    options::{OutputOptions, ServerOptions},
    progress,
    report::{Report, Rows, Tabular, bytes, microseconds, row},
};

/// Requests under way while the registry is filled and decisions are measured.
const UNDER_WAY: usize = 200;
const PAGE: usize = 50;
/// Rules of each concentrator, one for each caller.
const CALLERS: usize = 8;

/// Fills the Thing Registry: time of a search with two conditions, CPU time per canRead decision, memory per thing.
#[derive(Debug, Args)]
pub struct ThingsOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    /// Accounts, among which the things are divided.
    #[arg(long, default_value_t = 200)]
    pub users: usize,
    /// Things in the registry.
    #[arg(long, default_value_t = 1_000_000)]
    pub things: usize,
    /// Searches of each kind.
    #[arg(long, default_value_t = 100)]
    pub searches: usize,
    /// Decisions.
    #[arg(long, default_value_t = 100_000)]
    pub decisions: usize,
}

/// What was found. Figures of the server's process are `None` when its id was not given.
#[derive(Clone, Debug, Serialize)]
pub struct Things {
    /// Things in the registry.
    pub things: usize,
    /// From the request to a page of 50, by kind of search.
    pub searches: Vec<(&'static str, Summary)>,
    /// Of the whole server, sockets included.
    pub server_cpu_us_per_decision: Option<f64>,
    /// Resident memory with no things, half of them, and all. It includes the store's caches, which have a limit.
    pub server_rss_bytes: Option<Vec<u64>>,
}

/// The tags that searches use, and how many values each has. The numbers have no common divisor, so the tags are
/// independent.
const MAN: (&str, usize) = ("MAN", 10);
const CITY: (&str, usize) = ("CITY", 101);
const MODEL: (&str, usize) = ("MODEL", 99);
const SN: (&str, usize) = ("SN", usize::MAX);

/// Registers, searches and asks for decisions.
///
/// # Errors
/// When a request fails or its answer is wrong.
pub async fn run(options: &ThingsOptions) -> anyhow::Result<Report<Things>> {
    ensure!(
        options.users.min(options.things).min(options.decisions) > 0,
        "--users, --things and --decisions are 1 at least"
    );
    let fleet = Fleet::new(&options.server, true)?;
    fleet.check_room(options.users)?;
    let clients = Rc::new(together(0..options.users, 16, |user| concentrator(fleet.clone(), user), |_| ()).await?);
    let process = options.server.process();
    let sample = || {
        process
            .as_ref()
            .map(Process::sample)
            .transpose()
            .context("reading the server's process")
    };

    let (bar, mut samples) = (progress::count("things", options.things as u64), vec![sample()?]);
    for half in [0..options.things / 2, options.things / 2..options.things] {
        together(
            half,
            UNDER_WAY,
            |number| register(Rc::clone(&clients), number),
            |()| bar.inc(1),
        )
        .await?;
        samples.push(sample()?);
    }
    bar.finish_and_clear();

    let watch = Watch::start()?;
    let mut searches = Vec::new();
    for (kind, tags) in [
        ("10 % and 1 %", [MAN, CITY]),
        ("1 % and 1 %", [CITY, MODEL]),
        ("10 % and one thing", [MAN, SN]),
    ] {
        searches.push((kind, search(&clients[0], tags, options).await?));
    }
    let before = sample()?;
    together(
        0..options.decisions,
        UNDER_WAY,
        |number| decide(Rc::clone(&clients), number),
        |()| (),
    )
    .await?;
    let cpu = before
        .zip(sample()?)
        .map(|(before, after)| after.cpu.saturating_sub(before.cpu));
    let found = Things {
        things: options.things,
        searches,
        server_cpu_us_per_decision: cpu.map(|cpu| cpu.as_secs_f64() * 1e6 / options.decisions as f64),
        server_rss_bytes: samples
            .into_iter()
            .map(|sample| sample.map(|sample| sample.rss_bytes))
            .collect(),
    };
    Ok(Report::new("things", found, watch.end()?))
}

async fn concentrator(fleet: Fleet, user: usize) -> anyhow::Result<Client> {
    let connected = Client::connect(fleet.options(user)?.stream_management(false)).await;
    let (client, _) = connected.with_context(|| format!("{} cannot log in", fleet.server().user(user)))?;
    ask(&client, registration(NodeRef::default(), Tags::default())).await?;
    for number in 0..CALLERS {
        let rule = Rule::new(client.jid().bare(), Action::Read, Scope::Caller(caller(number)?), true);
        let partial = Some(Selection {
            names: vec!["Energy".into()],
            ..Selection::default()
        });
        ask(&client, Request::set(Rule { partial, ..rule }.to_element(Xep))).await?;
    }
    Ok(client)
}

async fn register(clients: Rc<Vec<Client>>, number: usize) -> anyhow::Result<()> {
    let tags = [MAN, CITY, MODEL, SN]
        .into_iter()
        .map(|tag| (tag.0.to_owned(), value(tag, number)));
    // In runs, so that an account has things of every kind.
    let client = &clients[number / 7 % clients.len()];
    ask(client, registration(NodeRef::new(number.to_string()), tags.collect()))
        .await
        .map(drop)
}

async fn search(client: &Client, tags: [(&str, usize); 2], options: &ThingsOptions) -> anyhow::Result<Summary> {
    let mut latencies = Latencies::default();
    for like in (0..options.searches).map(|round| round * 7919 % options.things) {
        let conditions = tags.map(|tag| Condition {
            name: tag.0.into(),
            test: Test::Compare(Comparison::Equal, value(tag, like)),
        });
        let search = Search {
            conditions: conditions.into(),
            page: Page {
                offset: 0,
                max_count: Some(PAGE),
            },
        };
        let start = Instant::now();
        let result = ask(client, Request::get(search.to_element(Xep))).await?;
        latencies.record(start.elapsed());
        let things = Found::parse(&result.context("a search has an empty result")?)?.things;
        let period = tags[0].1.saturating_mul(tags[1].1);
        let expected = (like % period..options.things).step_by(period).take(PAGE).count();
        let are_alike = things
            .iter()
            .all(|thing| tags.iter().all(|tag| thing.tags.get(tag.0) == Some(&value(*tag, like))));
        ensure!(
            are_alike && things.len() == expected,
            "a page is wrong: {} things, {expected} expected; was the registry empty?",
            things.len()
        );
    }
    Ok(latencies.summary())
}

async fn decide(clients: Rc<Vec<Client>>, number: usize) -> anyhow::Result<()> {
    let query = Query {
        action: Action::Read,
        caller: caller(number % CALLERS)?,
        selection: Selection::default(),
    };
    let result = ask(&clients[number % clients.len()], Request::get(query.to_element(Xep))).await?;
    let allowed = Query::parse_decision(&result.context("a decision is empty")?)?;
    ensure!(
        allowed.is_some_and(|allowed| allowed.names == ["Energy"]),
        "a decision does not follow its rule"
    );
    Ok(())
}

async fn ask(client: &Client, request: Request) -> anyhow::Result<Option<Element>> {
    let service = twin::service_of(client.jid().domain()).context("the domain can have no things service")?;
    client
        .request(request.to(service))
        .await
        .context("asking the things service")
}

fn registration(node: NodeRef, tags: Tags) -> Request {
    Request::set(
        registry::Request::Register {
            node,
            tags,
            self_owned: true,
        }
        .to_element(Xep),
    )
}

fn value((_, values): (&str, usize), thing: usize) -> TagValue {
    TagValue::Text((thing % values).to_string())
}

fn caller(number: usize) -> anyhow::Result<BareJid> {
    Ok(BareJid::new(Some(&format!("reader{number}")), "example.org")?)
}

impl Tabular for Things {
    fn rows(&self) -> Rows {
        let mut rows = vec![row("things", self.things.to_string())];
        for (kind, latency) in &self.searches {
            let times = [latency.p50_us, latency.p99_us].map(|time| microseconds(time as f64));
            rows.push(row(format!("search, {kind}: p50, p99"), times.join(", ")));
        }
        rows.extend(
            self.server_cpu_us_per_decision
                .map(|cpu| row("server CPU per decision", microseconds(cpu))),
        );
        for (share, rss) in ["no", "half of the", "all"]
            .iter()
            .zip(self.server_rss_bytes.iter().flatten())
        {
            rows.push(row(format!("server memory with {share} things"), bytes(*rss as f64)));
        }
        rows
    }
}
