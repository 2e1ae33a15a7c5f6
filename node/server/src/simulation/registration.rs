//! Registration with a signed form (XEP-0348) while a core dies: the key is in one shard, and the accounts are in all.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{StreamExt as _, stream};
use heronry_broker::{
    account::registration::keys::{KeyCommand, RegistrationKey, operator},
    shard::{Administer, Administered},
};
use heronry_cluster::transport::Net as _;
use heronry_node_control::{Broker as _, UserFilter, patiently};
use heronry_xmpp::{
    jid,
    random::testing::Seeded,
    xep::{registration, signed_forms},
    xml::{Element, Limits},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{
    History,
    host::C2S_PORT,
    in_world,
    net::{End, HostId, Plug, address},
    plant::{APART, is_placed},
    world::World,
};

const KEY: (&str, &str) = ("acme", "0123456789abcdef");
const QUOTA: usize = 30;
const DEVICES: usize = 50;

/// Sends XML, and reads until the answer is complete.
async fn exchange(socket: &mut End, xml: &str, is_complete: impl Fn(&str) -> bool) -> String {
    socket.write_all(xml.as_bytes()).await.expect("an open socket");
    let mut answer = String::new();
    while !is_complete(&answer) {
        let mut buffer = [0; 4096];
        let read = socket.read(&mut buffer).await.expect("an open socket");
        assert_ne!(read, 0, "the stream ends after {answer}");
        answer.push_str(std::str::from_utf8(&buffer[..read]).expect("ASCII"));
    }
    answer
}

/// The answer to one attempt to register.
async fn register(plug: &Plug, edge: HostId, name: &str) -> String {
    let mut socket = plug.dial(&address(edge, C2S_PORT).to_string()).await.expect("an edge");
    let open = "<stream:stream to='localhost' version='1.0' xmlns='jabber:client' \
                xmlns:stream='http://etherx.jabber.org/streams'>";
    exchange(&mut socket, open, |answer| answer.ends_with("</stream:features>")).await;
    let request = "<iq type='get' id='f'><query xmlns='jabber:iq:register'/></iq>";
    let offer = exchange(&mut socket, request, |answer| answer.ends_with("</iq>")).await;
    let offer = Element::parse(offer, &Limits::trusted()).expect("an iq");
    let mut form = offer.children().find_map(registration::form).expect("a form");
    form.set("username", name);
    form.set("password", name);
    let form = signed_forms::sign(form, "localhost", KEY, 0, &mut Seeded(1)).to_element();
    let form = String::from_utf8(form.to_bytes().to_vec()).expect("UTF-8");
    let request = format!("<iq type='set' id='r'><query xmlns='jabber:iq:register'>{form}</query></iq>");
    exchange(&mut socket, &request, |answer| {
        answer.contains("type='result'") || answer.ends_with("</iq>")
    })
    .await
}

/// Retries until the answer is final.
async fn register_finally(plug: Plug, edge: HostId, name: String) -> String {
    loop {
        let answer = register(&plug, edge, &name).await;
        if !answer.contains("type='wait'") {
            return answer;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Has the shard of the operator's keys carry out a command.
fn keys(world: &mut World, command: KeyCommand) -> Vec<RegistrationKey> {
    let edge = world.edges()[0];
    let map = world.on_node(edge, "it has the map", |node| async move { node.broker().shard_map() });
    let shard = map.expect("a map").shard_of(jid::slot(operator().as_str()));
    match world.administer(shard.0, Administer::Keys(command)) {
        Administered::Keys(keys) => keys,
        other => panic!("{other:?}"),
    }
}

fn a_quota_is_exact_while_a_core_dies(core: HostId) {
    in_world(1, move |seed, aloud| {
        let mut world = World::of(Some(APART), seed, aloud);
        for host in world.hosts.values_mut() {
            host.config.registration.signed = true;
            host.config.limits.rate.enabled = true;
            host.config.limits.rate.registrations_per_address_per_hour = 1;
        }
        world.found();
        world.until("no shard moves", |world| world.hosts.values().all(is_placed));
        let key = RegistrationKey {
            id: KEY.0.to_owned(),
            secret: KEY.1.to_owned(),
            accounts: "*".to_owned(),
            quota: QUOTA as u64,
            ..RegistrationKey::default()
        };
        keys(&mut world, KeyCommand::Add(vec![key]));

        let (answers, edges) = (Arc::new(Mutex::new(Vec::new())), world.edges());
        let (noted, edge) = (Arc::clone(&answers), edges[0]);
        world.spawn(move |plug| {
            let device = move |number| register_finally(plug.clone(), edges[number % 2], format!("lamp{number}"));
            let devices = stream::iter(0..DEVICES).map(device).buffered(6);
            devices.for_each(move |answer| {
                noted.lock().unwrap().push(answer);
                async {}
            })
        });
        world.until("some have registered", |_| answers.lock().unwrap().len() >= 5);
        world.host(core).crash(false);
        world.until("all have an answer", |_| answers.lock().unwrap().len() == DEVICES);

        let answers = answers.lock().unwrap().clone();
        assert!(answers[..5].iter().all(|answer| answer.contains("type='result'")));
        assert!(answers[DEVICES - 1].contains("<not-allowed"), "{answers:#?}");
        let used_up_by = world.now + 60_000;
        while keys(&mut world, KeyCommand::List(String::new()))[0].used != QUOTA as u64 {
            assert!(world.now < used_up_by, "the key is not used up: {answers:#?}");
        }
        let accounts = world.on_node(edge, "the accounts are listed", |node| async move {
            let broker = node.broker();
            let (mut count, mut after) = (0, None);
            loop {
                let page = patiently(|| broker.user_list(UserFilter::default(), after.clone(), DEVICES)).await;
                let page = page.expect("a page");
                count += page.accounts.len();
                after = page.next;
                if after.is_none() {
                    break count;
                }
            }
        });
        assert_eq!(accounts, QUOTA, "{answers:#?}");
        History::default()
    });
}

#[test]
fn a_quota_is_exact_whichever_core_dies() {
    (1..=3).for_each(a_quota_is_exact_while_a_core_dies);
}
