//! An MQTT broker that gives every message to every subscriber, but for one fault.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{Arc, Mutex},
};

use heronry_mqtt::{Ack, ConnAck, Framer, Packet, Publish, QoS, Reason, SubAck, Version};

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    None,
    /// The third message is acknowledged and not delivered; delivered twice; delivered after the fourth.
    Lose,
    Repeat,
    Reorder,
    /// The connection is closed at the third message, or at each.
    CloseOnce,
    CloseAlways,
    /// At the first packet after two messages all connections are closed, and so is each later one.
    Die,
    /// No message gets an answer.
    Ignore,
    RefuseThird(Reason),
    RefuseAll(Reason),
    /// The login of the publisher.
    RefuseSensor(Reason),
    RefuseSubscription(Reason),
}

pub(super) struct Broker {
    pub(super) address: String,
    state: Arc<Mutex<State>>,
}

struct State {
    fault: Fault,
    subscribers: Vec<Peer>,
    published: Vec<Publish>,
}

struct Peer(TcpStream, Version);

impl Broker {
    pub(super) fn start(fault: Fault) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
        let address = listener.local_addr().expect("bound").to_string();
        let state = Arc::new(Mutex::new(State {
            fault,
            subscribers: Vec::new(),
            published: Vec::new(),
        }));
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let (stream, state) = (stream.expect("loopback"), Arc::clone(&shared));
                // Clients that go away are no failure of a test.
                std::thread::spawn(move || serve(Peer(stream, Version::V5), &state));
            }
        });
        Self { address, state }
    }

    /// The sizes of all payloads so far.
    pub(super) fn sizes(&self) -> Vec<usize> {
        let state = self.state.lock().expect("no panic");
        state.published.iter().map(|publish| publish.payload.len()).collect()
    }
}

fn serve(mut peer: Peer, state: &Mutex<State>) -> io::Result<()> {
    let (mut framer, mut buffer) = (Framer::default(), [0; 4096]);
    while let count @ 1.. = peer.0.read(&mut buffer)? {
        let mut input = &buffer[..count];
        while let Some(frame) = framer.next(&mut input, 1 << 20).expect("MQTT") {
            let packet = Packet::decode(frame, peer.1).expect("MQTT");
            state.lock().expect("no panic").follow(&mut peer, packet)?;
        }
    }
    Ok(())
}

impl State {
    fn follow(&mut self, peer: &mut Peer, packet: Packet) -> io::Result<()> {
        if matches!(self.fault, Fault::Die) && self.published.len() == 2 {
            for subscriber in self.subscribers.drain(..) {
                subscriber.0.shutdown(Shutdown::Both)?;
            }
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        match packet {
            Packet::Connect(connect) => {
                peer.1 = connect.version;
                let reason = match self.fault {
                    Fault::RefuseSensor(reason) if connect.client_id.as_str() == "sensor-0" => reason,
                    _ => Reason::SUCCESS,
                };
                peer.say(&Packet::ConnAck(ConnAck {
                    reason,
                    ..ConnAck::default()
                }))
            }
            Packet::Subscribe(subscribe) => {
                self.subscribers.push(Peer(peer.0.try_clone()?, peer.1));
                let reason = match self.fault {
                    Fault::RefuseSubscription(reason) => reason,
                    _ => Reason::GRANTED_QOS_1,
                };
                peer.say(&Packet::SubAck(SubAck {
                    id: subscribe.id,
                    reasons: vec![reason],
                    ..SubAck::default()
                }))
            }
            Packet::Publish(publish) => self.publish(peer, &publish),
            _ => Ok(()),
        }
    }

    fn publish(&mut self, peer: &mut Peer, publish: &Publish) -> io::Result<()> {
        self.published.push(publish.clone());
        let mut ack = Ack::new(publish.id);
        let deliveries = match (self.fault, self.published.len()) {
            (Fault::Ignore, _) => return Ok(()),
            (Fault::CloseOnce, 3) | (Fault::CloseAlways, _) => {
                peer.0.shutdown(Shutdown::Both)?;
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            (Fault::RefuseThird(reason), 3) | (Fault::RefuseAll(reason), _) => {
                ack.reason = reason;
                vec![]
            }
            (Fault::Lose | Fault::Reorder, 3) => vec![],
            (Fault::Repeat, 3) => vec![publish, publish],
            (Fault::Reorder, 4) => vec![publish, &self.published[2]],
            _ => vec![publish],
        };
        for delivery in deliveries {
            for subscriber in &mut self.subscribers {
                subscriber.say(&Packet::Publish(delivery.clone()))?;
            }
        }
        match publish.qos {
            QoS::AtMostOnce => Ok(()),
            _ => peer.say(&Packet::PubAck(ack)),
        }
    }
}

impl Peer {
    fn say(&mut self, packet: &Packet) -> io::Result<()> {
        let mut bytes = Vec::new();
        packet.encode(self.1, &mut bytes);
        self.0.write_all(&bytes)
    }
}
