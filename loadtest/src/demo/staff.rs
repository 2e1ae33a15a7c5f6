//! The XMPP side of the demo: gauges that are things with positions, and the people who own them and talk in a room.

use std::time::Duration;

use anyhow::Context as _;
use heronry_client::{
    Options, Password, Server, Tls, Trust,
    contracts::{KeyPair, new_key},
    jid::BareJid,
    message,
    rooms::{JoinOptions, Room, RoomConfig},
    stanza::Condition,
    things::{Owner, RunningThing, Thing},
};
use tokio::time::sleep;

use super::{broker::Broker, swinging};

/// The place, latitude and longitude of each gauge along the Rhine. The last one waits for an owner.
const GAUGES: [(&str, f64, f64); 6] = [
    ("Basel", 47.559, 7.617),
    ("Maxau", 49.039, 8.306),
    ("Kaub", 50.085, 7.765),
    ("Cologne", 50.937, 6.963),
    ("Emmerich", 51.829, 6.246),
    ("Rotterdam", 51.92, 4.5),
];

/// Who is in the room. The first owns the gauges.
const PEOPLE: [&str; 3] = ["ines", "marek", "yuki"];

const TALK: [&str; 4] = [
    "pump-6 keeps dropping out. Is it the antenna again?",
    "I will look at it on my round.",
    "meter-11 was moved to the east site, and its account does not know yet.",
    "Levels are fine everywhere.",
];

/// The time between two reports of a gauge, and between two remarks in the room.
const EVERY: Duration = Duration::from_secs(5);

pub(super) struct Staff {
    people: Vec<(Owner, Room)>,
    _gauges: Vec<RunningThing>,
}

impl Staff {
    /// Makes the accounts, fills the room, claims the gauges, and leaves a message for somebody who is away.
    pub(super) async fn connect(broker: &Broker) -> anyhow::Result<Self> {
        let address = BareJid::new(Some("control-room"), &format!("conference.{}", broker.domain))?;
        let config = RoomConfig::new().persistent(true);
        let config = config.field("muc#roomconfig_roomname", "Control room");
        let mut people = Vec::new();
        for name in PEOPLE {
            let person = Owner::connect(account(broker, name, "demo-staff").await?.resource("desk")).await?;
            let room = person.client().room(address.clone());
            room.join(&JoinOptions::new(name).create_with(config.clone())).await?;
            apply_for_identity(&person, name).await?;
            people.push((person, room));
        }
        let (owner, mut gauges) = (&people[0].0, Vec::new());
        for (number, (place, latitude, longitude)) in (1..).zip(GAUGES) {
            let gauge = gauge(broker, number).await?.tag("NAME", place);
            let gauge = gauge.tag("LAT", latitude).tag("LON", longitude).start().await?;
            if gauges.len() + 1 < GAUGES.len() {
                match owner.claim_public(gauge.label()).await {
                    // An earlier run has claimed it.
                    Err(error) if error.condition() == Some(Condition::ItemNotFound) => {}
                    claimed => drop(claimed?),
                }
            }
            gauges.push(gauge);
        }
        let away = BareJid::new(Some("night-shift"), &broker.domain)?;
        broker.add_account(away.as_str(), "demo-staff", "south").await?;
        owner.client().send(message(away, TALK[0])).await?;
        owner.client().flush().await?;
        let (things, present) = (gauges.len(), people.len());
        println!("{things} XMPP gauges are things with positions, and {present} people talk in {address}.");
        Ok(Self {
            people,
            _gauges: gauges,
        })
    }

    /// Keeps the talk going. The clients reconnect by themselves.
    pub(super) async fn work(self) {
        for ((person, room), remark) in self.people.iter().cycle().zip(TALK.iter().cycle()) {
            let _ = person.client().send(room.message(remark)).await;
            sleep(EVERY).await;
        }
    }
}

/// The key is dropped, so the identity signs nothing. A broker may have no trust provider.
async fn apply_for_identity(person: &Owner, name: &str) -> anyhow::Result<()> {
    let party = person.client().party();
    if party.identities().await.is_ok_and(|all| all.is_empty()) {
        let (key, properties) = (KeyPair::from_pkcs8(&new_key())?, [("name".to_owned(), name.to_owned())]);
        party.apply(&key, properties.into(), Vec::new()).await?;
    }
    Ok(())
}

async fn gauge(broker: &Broker, number: u32) -> anyhow::Result<Thing> {
    let name = format!("gauge-{number}");
    let pubsub = BareJid::new(None, &format!("pubsub.{}", broker.domain))?;
    Ok(Thing::new(account(broker, &name, "demo-gauge").await?)
        .tag("CLASS", "gauge")
        .tag("SN", &*format!("G-{number:04}"))
        .tag("KEY", &*format!("demo-{number}"))
        .sensor("Level", "m", move || swinging(2.4, number))
        .sensor("Temperature", "°C", move || swinging(11.0, number + 7))
        .control("Beacon", |_: bool| {})
        .report_every(EVERY)
        .telemetry_to(pubsub, &format!("river/{name}")))
}

/// Makes an account, and says how it logs in. The broker is on this machine, and has signed its certificate itself.
async fn account(broker: &Broker, name: &str, role: &str) -> anyhow::Result<Options> {
    let server = broker.c2s.context("the broker has no `edge.c2s`")?;
    let account = BareJid::new(Some(name), &broker.domain)?;
    broker.add_account(account.as_str(), role, "north").await?;
    Ok(Options::new(account, Password::new(&broker.password)?)
        .server(Server::Address(server))
        .tls(Tls::StartTls(Trust::dangerous_accept_any())))
}
