//! Rental: the owner's nodes and rules, its stations and bikes, and what a rider does to get one.

use std::{
    collections::HashMap,
    fs::{self, File},
    io::{self, Read as _},
    net::SocketAddr,
    time::Duration,
};

use anyhow::{Context as _, anyhow, ensure};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use heronry_client::{
    Client, Options, Password, Reconnect, Registration, RequestError, Server, Tls, Trust,
    jid::BareJid,
    pubsub::{AccessModel, Affiliation, Item, NodeConfig, Service},
    stanza::Condition,
    things::{Action, Lock, Order, Owner, Readout, Rule, RunningThing, Scope, Selection, Thing},
};
use heronry_xmpp::xep::iot::{Generation, json::tags, sensor_data::Response};
use serde_json::json;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::sleep,
};

use super::{
    BikesOptions,
    bike::{Bike, Equipment},
    city::STATIONS,
    json::{Firmware, Protocol},
    phone::Phone,
};

pub(super) const OWNER: &str = "owner-0@localhost";

/// The node with the last report of each bike.
pub(super) const TELEMETRY: &str = "bikes/telemetry";

/// The aggregator of their speeds.
pub(super) const SPEED: &str = "bikes/speed";

const ORDERS: &str = "bikes/orders";

/// How long the twin of a bike without coverage keeps an order.
const ORDER_EXPIRY: Duration = Duration::from_secs(3600);

/// A bike, and what it has done with an order.
type Confirmation = (BareJid, anyhow::Result<()>);

pub(super) struct Rental {
    accounts: Accounts,
    owner: Owner,
    pubsub: Service,
    pub(super) report_interval: Duration,
    /// By bike. Its lock and its station share the secret; a rider never has it.
    locks: Vec<Lock>,
    mqtt: Option<SocketAddr>,
    coap: Option<SocketAddr>,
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
        let owner = Owner::connect(accounts.register(BareJid::parse(OWNER)?, options.server).await?).await?;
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
        let locks = (0..options.bikes).map(|_| random().map(Lock::new));
        Ok(Self {
            accounts,
            owner,
            pubsub,
            report_interval: Duration::from_secs(options.report_seconds.into()),
            locks: locks.collect::<io::Result<_>>()?,
            mqtt: options.mqtt,
            coap: options.coap,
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
        let docked = self.locks.iter().enumerate().skip(number).step_by(STATIONS);
        let mut docked: HashMap<String, Lock> = docked.map(|(bike, lock)| (bike.to_string(), lock.clone())).collect();
        let station =
            self.thing("station", number, self.accounts.server)
                .await?
                .command("rent", ["bike"], move |[bike]| {
                    Ok(docked.remove(bike).ok_or("that bike is not here")?.code())
                });
        let station = station.start().await?;
        self.claim(station.label(), "rent").await?;
        Ok(station)
    }

    /// The bike runs as long as its tasks.
    pub(super) async fn add_bike(&self, number: usize) -> anyhow::Result<(Bike, Phone, JoinSet<()>)> {
        let (bike, mut tasks) = (Bike::new(number), JoinSet::new());
        let equipment = Equipment {
            bike: bike.clone(),
            lock: self.locks[number].clone(),
        };
        let protocol = self.protocol(number);
        let phone = Phone::start(protocol.map_or(self.accounts.server, |(_, listener)| listener)).await?;
        let label = match protocol {
            Some((protocol, _)) => {
                self.start_in_json(protocol, number, &phone, equipment, &mut tasks)
                    .await?
            }
            None => self.start_with_sdk(number, &phone, equipment, &mut tasks).await?,
        };
        self.claim(&label, "Unlock").await?;
        Ok((bike, phone, tasks))
    }

    /// How many bikes speak this protocol.
    pub(super) fn speaking(&self, protocol: Protocol) -> usize {
        let protocols = (0..self.locks.len()).filter_map(|number| self.protocol(number));
        protocols.filter(|(spoken, _)| *spoken == protocol).count()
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
        rider.set(&bike, "Unlock", code.concat()).await.context("unlocking")?;
        let again = rider.set(&bike, "Unlock", code.concat()).await;
        ensure!(
            matches!(again, Err(RequestError::Refused(error)) if error.text.as_deref().is_some_and(|text| text.contains("used"))),
            "{bike} does not refuse a used code"
        );
        ensure!(
            is_refused(rider.set(&bike, "Assistance", 4).await, Condition::Forbidden),
            "{bike} does not keep its rider from the motor"
        );
        rider.client().close().await;
        Ok(())
    }

    /// Publishes one order for the bikes that speak XMPP, and leaves it at the twins of the others.
    pub(super) async fn set_assistance(&self, level: i32) -> anyhow::Result<mpsc::Receiver<Confirmation>> {
        let (confirm, confirmations) = mpsc::channel(self.locks.len());
        let parameters = move || [("Assistance", level.into())];
        let orders = self.pubsub.node(ORDERS);
        let mut reports = self.owner.broadcast(&orders, Order::set(parameters())).await?;
        for number in (0..self.locks.len()).filter(|number| self.protocol(*number).is_some()) {
            let (owner, bike, confirm) = (self.owner.clone(), address("bike", number)?, confirm.clone());
            tokio::spawn(async move {
                let result = owner.set_when_awake(&bike, parameters(), ORDER_EXPIRY).await;
                let _ = confirm.send((bike, result.map(drop).map_err(Into::into))).await;
            });
        }
        tokio::spawn(async move {
            loop {
                let report = tokio::select! {
                    report = reports.next() => report,
                    () = confirm.closed() => None,
                };
                let Some(report) = report else { return };
                let result = report.result.map(drop).map_err(|error| anyhow!("{error}"));
                let _ = confirm.send((report.thing, result)).await;
            }
        });
        Ok(confirmations)
    }

    /// The protocol of a bike that speaks no XMPP, and its listener.
    fn protocol(&self, number: usize) -> Option<(Protocol, SocketAddr)> {
        match number % 9 {
            1 | 4 | 7 => Some((Protocol::Mqtt, self.mqtt?)),
            2 => Some((Protocol::Coap, self.coap?)),
            _ => None,
        }
    }

    /// Returns the bike's label.
    async fn start_with_sdk(
        &self,
        number: usize,
        phone: &Phone,
        equipment: Equipment,
        tasks: &mut JoinSet<()>,
    ) -> anyhow::Result<String> {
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
        let thing = equipment.onto(thing).start().await?;
        let label = thing.label().to_owned();
        tasks.spawn(async move { drop(thing.run().await) });
        Ok(label)
    }

    /// Returns the bike's label. Its account is made in the factory, as only XMPP can do that.
    async fn start_in_json(
        &self,
        protocol: Protocol,
        number: usize,
        phone: &Phone,
        equipment: Equipment,
        tasks: &mut JoinSet<()>,
    ) -> anyhow::Result<String> {
        let firmware = Firmware {
            protocol,
            phone: phone.address,
            trust: self.accounts.trust.clone(),
            account: address("bike", number)?,
            password: secret()?,
            tags: json!({"CLASS": "bike", "SN": number.to_string(), "KEY": secret()?}),
            report_interval: self.report_interval,
        };
        let (account, server) = (firmware.account.clone(), self.accounts.server);
        self.accounts
            .register_with(account.clone(), &firmware.password, server)
            .await?;
        let label = tags(&firmware.tags).map_err(|error| anyhow!("{error}"))?.to_uri(None);
        let (registered, outcome) = oneshot::channel();
        tasks.spawn(firmware.run(equipment, registered));
        outcome.await??;
        let (owner, telemetry, interval) = (self.owner.clone(), self.pubsub.node(TELEMETRY), self.report_interval);
        tasks.spawn(async move {
            let mut known = Readout::default();
            loop {
                sleep(interval).await;
                let read = owner.read(&account, &[]).await.ok();
                let Some(readout) = read.filter(|readout| *readout != known) else {
                    continue;
                };
                for fields in Response::Readout(readout.clone()).to_elements(Generation::Xep, "0") {
                    // The next report replaces one that is lost.
                    let _ = telemetry.publish(&Item::named(account.as_str(), fields)).await;
                }
                known = readout;
            }
        });
        Ok(label)
    }

    async fn thing(&self, class: &str, number: usize, through: SocketAddr) -> anyhow::Result<Thing> {
        let options = self.accounts.register(address(class, number)?, through).await?;
        Ok(Thing::new(options)
            .tag("CLASS", class)
            .tag("SN", &*number.to_string())
            .tag("KEY", &*secret()?))
    }

    /// Claims a thing, and lets the accounts of the domain use one command or control.
    async fn claim(&self, label: &str, name: &str) -> Result<(), RequestError> {
        let thing = self.owner.claim(label).await?;
        let allow = |action| Rule::new(thing.clone(), action, Scope::Domain(thing.to_domain()), true);
        let partial = Some(Selection {
            names: vec![name.to_owned()],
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
        self.register_with(account, &secret()?, through).await
    }

    async fn register_with(&self, account: BareJid, password: &str, through: SocketAddr) -> anyhow::Result<Options> {
        let options = Options::new(account.clone(), Password::new(password)?)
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
    random().map(|bytes| URL_SAFE_NO_PAD.encode(bytes))
}

fn random() -> io::Result<[u8; 20]> {
    let mut bytes = [0; 20];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn is_refused<T>(result: Result<T, RequestError>, condition: Condition) -> bool {
    result.is_err_and(|error| error.condition() == Some(condition))
}
