//! Rental: the owner's nodes and rules, its stations and bikes, and what a rider does to get one.

use std::{
    collections::HashMap,
    fs::{self, File},
    io::{self, Read as _},
    net::SocketAddr,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use heronry_client::{
    Client, Options, Password, Reconnect, Registration, RequestError, Server, Tls, Trust,
    jid::BareJid,
    pubsub::{AccessModel, Affiliation, NodeConfig, Service},
    stanza::Condition,
    things::{Action, Order, Owner, Reports, Rule, RunningThing, Scope, Selection, Thing},
};
use totp_rs::Totp;

use super::{BikesOptions, bike::Bike, city::STATIONS, lock::Lock, phone::Phone};

/// The node with the last report of each bike.
pub(super) const TELEMETRY: &str = "bikes/telemetry";

/// The aggregator of their speeds.
pub(super) const SPEED: &str = "bikes/speed";

const ORDERS: &str = "bikes/orders";

pub(super) struct Rental {
    accounts: Accounts,
    owner: Owner,
    pubsub: Service,
    pub(super) report_interval: Duration,
    /// By bike. Its lock and its station share the secret; a rider never has it.
    codes: Vec<Totp>,
}

/// How all parties get their accounts.
struct Accounts {
    server: SocketAddr,
    trust: Trust,
    key: Registration,
}

impl Rental {
    /// Makes the owner's account and nodes.
    pub(super) async fn open(options: &BikesOptions) -> anyhow::Result<Self> {
        let certificate = fs::read(&options.ca).with_context(|| format!("reading {}", options.ca.display()))?;
        let accounts = Accounts {
            server: options.server,
            trust: Trust::certificates(&certificate)?,
            key: Registration::Signed {
                key: "bikes".to_owned(),
                secret: options.secret.clone(),
            },
        };
        let owner = Owner::connect(accounts.register(address("owner", 0)?, options.server).await?).await?;
        let pubsub = owner.client().pubsub(BareJid::parse("pubsub.localhost")?);
        let private = || NodeConfig::new().access(AccessModel::Whitelist);
        let speed = private()
            .field("heronry#aggregate", ["mean"])
            .field("heronry#aggregate_field", ["Speed"])
            .field("heronry#aggregate_window", [options.report_seconds.to_string()]);
        pubsub.node(SPEED).create(&speed).await?;
        let telemetry = private()
            .max_items(options.bikes.into())
            .field("pubsub#itemreply", ["publisher"])
            .within(&[SPEED]);
        pubsub.node(TELEMETRY).create(&telemetry).await?;
        pubsub.node(ORDERS).create(&Order::node_config()).await?;
        let codes =
            (0..options.bikes).map(|_| Ok(totp_rs::Builder::new().with_secret(secret()?.into_bytes()).build()?));
        Ok(Self {
            accounts,
            owner,
            pubsub,
            report_interval: Duration::from_secs(options.report_seconds.into()),
            codes: codes.collect::<anyhow::Result<_>>()?,
        })
    }

    /// Makes an account that only reads the telemetry. If it falls behind and loses its session, the owner's requests
    /// go on.
    pub(super) async fn add_display(&self) -> anyhow::Result<(Owner, Service)> {
        let account = address("display", 0)?;
        let display = Owner::connect(self.accounts.register(account.clone(), self.accounts.server).await?).await?;
        for node in [TELEMETRY, SPEED] {
            self.pubsub.node(node).affiliate(&account, Affiliation::Member).await?;
        }
        let pubsub = display.client().pubsub(self.pubsub.address().clone());
        Ok((display, pubsub))
    }

    /// A station gives out one code for each of its bikes.
    pub(super) async fn add_station(&self, number: usize) -> anyhow::Result<RunningThing> {
        let docked = self.codes.iter().enumerate().skip(number).step_by(STATIONS);
        let mut docked: HashMap<String, Totp> = docked.map(|(bike, codes)| (bike.to_string(), codes.clone())).collect();
        let station =
            self.thing("station", number, self.accounts.server)
                .await?
                .command("rent", ["bike"], move |[bike]| {
                    Ok(docked
                        .remove(bike)
                        .ok_or("that bike is not here")?
                        .generate_current()
                        .to_string())
                });
        let station = station.start().await?;
        self.claim(&station, "rent").await?;
        Ok(station)
    }

    pub(super) async fn add_bike(&self, number: usize) -> anyhow::Result<(Bike, Phone)> {
        let phone = Phone::start(self.accounts.server).await?;
        let thing = self
            .thing("bike", number, phone.address)
            .await?
            .report_every(self.report_interval)
            .telemetry_to(self.pubsub.address().clone(), TELEMETRY)
            .orders_from(self.pubsub.address().clone(), ORDERS);
        self.pubsub
            .node(TELEMETRY)
            .affiliate(&address("bike", number)?, Affiliation::PublishOnly)
            .await?;
        let bike = Bike::start(thing, number, Lock::new(self.codes[number].clone())).await?;
        self.claim(&bike.thing, "unlock").await?;
        Ok((bike, phone))
    }

    /// A rider gets a code at the station and unlocks the bike with it.
    pub(super) async fn rent(&self, number: usize) -> anyhow::Result<()> {
        let rider = Owner::connect(
            self.accounts
                .register(address("rider", number)?, self.accounts.server)
                .await?,
        )
        .await?;
        let (station, bike) = (address("station", number % STATIONS)?, address("bike", number)?);
        let code = rider
            .execute(&station, Order::command("rent", &[("bike", &number.to_string())]))
            .await
            .context("renting")?;
        let unlock = Order::command("unlock", &[("code", &code.concat())]);
        rider.execute(&bike, unlock.clone()).await.context("unlocking")?;
        ensure!(
            is_refused(rider.execute(&bike, unlock).await, Condition::NotAcceptable),
            "{bike} does not refuse a used code"
        );
        ensure!(
            is_refused(rider.set(&bike, "Assistance", 4).await, Condition::Forbidden),
            "{bike} does not keep its rider from the motor"
        );
        rider.client().close().await;
        Ok(())
    }

    /// Publishes one order for all bikes.
    pub(super) async fn set_assistance(&self, level: i32) -> Result<Reports, RequestError> {
        self.owner
            .broadcast(&self.pubsub.node(ORDERS), Order::set([("Assistance", level.into())]))
            .await
    }

    async fn thing(&self, class: &str, number: usize, through: SocketAddr) -> anyhow::Result<Thing> {
        let options = self.accounts.register(address(class, number)?, through).await?;
        Ok(Thing::new(options)
            .tag("CLASS", class)
            .tag("SN", &*number.to_string())
            .tag("KEY", &*secret()?))
    }

    /// Claims a thing, and lets the accounts of the domain execute one command.
    async fn claim(&self, thing: &RunningThing, command: &str) -> Result<(), RequestError> {
        let thing = self.owner.claim(thing.label()).await?;
        let allow = |action| Rule::new(thing.clone(), action, Scope::Domain(thing.to_domain()), true);
        let partial = Some(Selection {
            names: vec![command.to_owned()],
            ..Selection::default()
        });
        self.owner.set_rule(&allow(Action::Befriend)).await?;
        self.owner
            .set_rule(&Rule {
                partial,
                ..allow(Action::Control)
            })
            .await
    }
}

impl Accounts {
    /// Makes an account with a password that only the returned options have.
    async fn register(&self, account: BareJid, through: SocketAddr) -> anyhow::Result<Options> {
        let options = Options::new(account.clone(), Password::new(&secret()?)?)
            .server(Server::Address(through))
            .tls(Tls::StartTls(self.trust.clone()))
            .reconnect(Reconnect::Automatic {
                first: Duration::from_millis(500),
                max: Duration::from_secs(5),
            });
        Client::register(&options, &self.key)
            .await
            .with_context(|| format!("registering {account}"))?;
        Ok(options)
    }
}

fn address(class: &str, number: usize) -> anyhow::Result<BareJid> {
    Ok(BareJid::new(Some(&format!("{class}-{number}")), "localhost")?)
}

fn secret() -> io::Result<String> {
    let mut bytes = [0; 18];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(URL_SAFE_NO_PAD.encode(bytes))
}

fn is_refused<T>(result: Result<T, RequestError>, condition: Condition) -> bool {
    result.is_err_and(|error| error.condition() == Some(condition))
}
