//! A device that leaves the factory with its manufacturer's account, and gets its own one from whoever buys it:
//! `cargo run -p heronry-client --example bootstrap -- FACTORY_ACCOUNT PASSWORD SERVICE SERIAL [KEY SECRET]`
//!
//! It logs in with what it was made with, waits at the node with its serial number for an assignment, changes over, and
//! follows the nodes that it was given. When its own account does not let it in any more it is back at the factory's.
//! `docs/access/bootstrap.md` is the owner's side.

use std::{env, error::Error, fs, io, path::PathBuf, time::Duration};

use heronry_client::{
    Client, ConnectError, Event, Events, Options, Password, Presence, Reconnect, Registration,
    jid::BareJid,
    pubsub::{Change, Following, Item, ItemsQuery, Node, Refusal, SubscribeOptions},
    stanza::Condition,
    xml::{Element, Limits},
};
use tokio::{sync::mpsc, time::sleep};

const NS: &str = "urn:example:bootstrap:1";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let ([account, password, service, serial] | [account, password, service, serial, _, _]) = &arguments[..] else {
        return Err("usage: bootstrap FACTORY_ACCOUNT PASSWORD SERVICE SERIAL [KEY SECRET]".into());
    };
    let device = Device {
        factory: (BareJid::parse(account)?, password.clone()),
        service: BareJid::parse(service)?,
        serial: serial.clone(),
        kept_in: "assignment.xml".into(),
        look_again: Duration::from_secs(60),
        options: |options: Options| {
            options.reconnect(Reconnect::Automatic {
                first: Duration::from_secs(1),
                max: Duration::from_secs(120),
            })
        },
    };
    if let [_, _, _, _, key, secret] = &arguments[..] {
        device.register(key, secret).await?;
    }
    device.live(|said| println!("{said}")).await
}

/// What a device knows when it leaves the factory.
pub struct Device<O> {
    /// The manufacturer's account for it, and its password.
    pub factory: (BareJid, String),
    /// Where its node is.
    pub service: BareJid,
    /// Its serial number, and the name of its node.
    pub serial: String,
    /// The file that keeps what it is assigned.
    pub kept_in: PathBuf,
    /// How long it waits before it looks again for its node, when there is none yet.
    pub look_again: Duration,
    /// How it connects.
    pub options: O,
}

/// What an owner gives a device: an account of its own, and the nodes it is to follow.
pub struct Assignment {
    account: (BareJid, String),
    nodes: Vec<(BareJid, String)>,
}

impl Assignment {
    /// Reads `<assignment jid='…' password='…'><node service='…' id='…'/>…</assignment>`.
    fn read(element: &Element) -> Option<Self> {
        let nodes = element.children().filter(|child| child.is("node", NS));
        let nodes = nodes.map(|node| Some((BareJid::parse(node.attr("service")?).ok()?, node.attr("id")?.to_owned())));
        element.is("assignment", NS).then_some(Self {
            account: (
                BareJid::parse(element.attr("jid")?).ok()?,
                element.attr("password")?.to_owned(),
            ),
            nodes: nodes.collect::<Option<_>>()?,
        })
    }
}

impl<O: Fn(Options) -> Options> Device<O> {
    /// Makes its factory account with the manufacturer's key, unless it has an account.
    pub async fn register(&self, key: &str, secret: &str) -> Result<(), Box<dyn Error>> {
        if self.kept_in.exists() {
            return Ok(());
        }
        let (account, password) = &self.factory;
        let options = (self.options)(Options::new(account.clone(), Password::new(password)?));
        let registration = Registration::Signed {
            key: key.to_owned(),
            secret: secret.to_owned(),
        };
        let (client, _) = Client::connect_or_register(options, &registration).await?;
        client.close().await;
        Ok(())
    }

    /// Lives as long as somebody lets it in.
    pub async fn live(&self, mut say: impl FnMut(String)) -> Result<(), Box<dyn Error>> {
        loop {
            let (client, events, assignment) = match self.own_session(&mut say).await? {
                Some(own) => own,
                None => self.be_assigned(&mut say).await?,
            };
            if !self.work(client, events, assignment, &mut say).await? {
                return Ok(());
            }
        }
    }

    /// A session of the account that it was assigned, if it was and is still let in.
    async fn own_session(
        &self,
        say: &mut impl FnMut(String),
    ) -> Result<Option<(Client, Events, Assignment)>, Box<dyn Error>> {
        let kept = match fs::read(&self.kept_in) {
            Ok(kept) => Element::parse(kept, &Limits::after_auth())?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let Some(assignment) = Assignment::read(&kept) else {
            return Ok(None);
        };
        match self.log_in(&assignment.account).await {
            Ok((client, events)) => Ok(Some((client, events, assignment))),
            Err(ConnectError::NotAuthenticated(_)) => {
                say(format!("{} is not ours any more", assignment.account.0));
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Waits at its own node for an assignment that works. The factory's session stays until then.
    async fn be_assigned(&self, say: &mut impl FnMut(String)) -> Result<(Client, Events, Assignment), Box<dyn Error>> {
        let (factory, _) = self.log_in(&self.factory).await?;
        let node = factory.pubsub(self.service.clone()).node(&*self.serial);
        say(format!("waiting at {}", node.id()));
        let mut changes = self.follow_own(&node).await?;
        // What was published before we were there.
        let mut items = node.items(&ItemsQuery::newest(1)).await?.entries;
        loop {
            while let Some(item) = items.pop() {
                let Some(payload) = item.payload else { continue };
                let Some(assignment) = Assignment::read(&payload) else {
                    continue;
                };
                match self.log_in(&assignment.account).await {
                    Ok((client, events)) => {
                        // Only what works is kept, and only when it is kept the old session ends.
                        fs::write(&self.kept_in, payload.to_bytes())?;
                        factory.close().await;
                        say(format!("now {}", assignment.account.0));
                        return Ok((client, events, assignment));
                    }
                    Err(error) => say(format!("{} does not let us in: {error}", assignment.account.0)),
                }
            }
            match changes.next().await {
                Some(Change::Published(item)) => items.push(item),
                Some(_) => {}
                None => return Err("nobody assigns anything any more".into()),
            }
        }
    }

    /// Follows its own node, as soon as there is one that it may read.
    async fn follow_own(&self, node: &Node) -> Result<Following, Box<dyn Error>> {
        loop {
            match node.follow(&SubscribeOptions::new().for_this_device()).await {
                Ok(changes) => return Ok(changes),
                Err(error)
                    if error.condition() == Some(Condition::ItemNotFound)
                        || Refusal::of(&error) == Some(Refusal::ClosedNode) => {}
                Err(error) => return Err(error.into()),
            }
            sleep(self.look_again).await;
        }
    }

    /// Follows its nodes. `true`: its account does not let it in any more.
    async fn work(
        &self,
        client: Client,
        mut events: Events,
        assignment: Assignment,
        say: &mut impl FnMut(String),
    ) -> Result<bool, Box<dyn Error>> {
        client.set_presence(&Presence::available()).await?;
        let (heard, mut settings) = mpsc::channel(16);
        for (service, id) in assignment.nodes {
            let node = client.pubsub(service).node(&*id);
            let mut changes = node.follow(&SubscribeOptions::new()).await?;
            for item in node.items(&ItemsQuery::newest(1)).await?.entries {
                say(format!("{id}: {}", text(item)));
            }
            let heard = heard.clone();
            tokio::spawn(async move {
                while let Some(change) = changes.next().await {
                    if let Change::Published(item) = change
                        && heard.send((id.clone(), item)).await.is_err()
                    {
                        return;
                    }
                }
            });
        }
        drop(heard);
        loop {
            tokio::select! {
                Some((node, item)) = settings.recv() => say(format!("{node}: {}", text(item))),
                event = events.next() => match event {
                    Some(Event::ReconnectFailed(ConnectError::NotAuthenticated(_))) => return Ok(true),
                    Some(Event::ReconnectFailed(error)) => return Err(error.into()),
                    Some(_) => {}
                    None => return Ok(false),
                },
            }
        }
    }

    async fn log_in(&self, (account, password): &(BareJid, String)) -> Result<(Client, Events), ConnectError> {
        let password = Password::new(password).map_err(|_| ConnectError::Protocol("not a password"))?;
        let options = Options::new(account.clone(), password);
        Client::connect((self.options)(options)).await
    }
}

fn text(item: Item) -> String {
    item.payload.map(|payload| payload.text()).unwrap_or_default()
}
