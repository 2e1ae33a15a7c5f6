//! Streams of `a.example` with a scripted peer.

use super::*;
use heronry_broker_engine::federation::{DomainPattern, StreamEvent};
use heronry_broker_engine::link::{Addressee, Binding, Delivery, Origin, SessionId, ToEdge};
use heronry_xmpp::random::testing::Seeded;
use heronry_xmpp::stanza::testing::stanza;
use heronry_xmpp::xml::Framer;

const OPEN: &str = "<stream:stream xmlns='jabber:server' xmlns:stream='http://etherx.jabber.org/streams' \
                    xmlns:db='jabber:server:dialback' version='1.0' from='b.example' to='a.example' id='s1'>";
const EXTERNAL: &str = "<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='EXTERNAL'>=</auth>";
const VALID: &str = "<db:result from='b.example' to='a.example' type='valid'/>";
const MESSAGE: &str = "<message from='meter@b.example/1' to='app@a.example'/>";
const CERTIFICATE_EXPIRES: Duration = Duration::from_secs(300);

struct Peer {
    stream: ServerStream,
    framer: Framer,
    policy: Policy,
    /// The domain that the peer's certificate proves.
    certified: &'static str,
    now: Duration,
    to_shard: Vec<ToShard>,
    keys_checked: usize,
}

fn domain(name: &str) -> BareJid {
    name.parse().unwrap()
}

fn claim(from: &str) -> String {
    format!("<db:result from='{from}' to='a.example'>key</db:result>")
}

impl Peer {
    fn new(tls: bool, certified: &'static str) -> Self {
        let settings = Settings {
            domains: vec![domain("a.example"), domain("pubsub.a.example")],
            added_domains: heronry_xmpp::stream::AddedDomains::default(),
            secret: Secret::new(b"secret"),
            tls_required: true,
            bidirectional: true,
            xml_before_auth: Limits::before_auth(),
            xml: Limits::after_auth(),
            edge: EdgeLimits::default(),
            pairs_max: 4,
            negotiation_timeout: Duration::from_secs(15),
            acknowledge_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(600),
        };
        Self {
            stream: ServerStream::new(
                Conn(1),
                ([192, 0, 2, 1], 5269).into(),
                tls,
                settings.into(),
                Duration::ZERO,
            ),
            framer: Framer::new(),
            policy: Policy {
                allow: vec![DomainPattern::All],
                ..Policy::default()
            },
            certified,
            now: Duration::ZERO,
            to_shard: Vec::new(),
            keys_checked: 0,
        }
    }

    /// An incoming stream after SASL EXTERNAL.
    fn authenticated() -> Self {
        let mut peer = Self::new(true, "b.example");
        assert!(peer.say(&[OPEN, EXTERNAL, OPEN].concat()).contains("<success"));
        peer
    }

    /// An outgoing stream that has sent its key.
    fn dialed(features: &str) -> Self {
        let mut peer = Self::new(true, "");
        let pair = Pair {
            remote: domain("b.example"),
            local: domain("a.example"),
        };
        peer.step(|stream, io| stream.initiate(pair, Purpose::Send, io));
        assert!(
            peer.say(&format!("{OPEN}<stream:features>{features}</stream:features>"))
                .contains("<db:result")
        );
        peer
    }

    fn say(&mut self, xml: &str) -> String {
        let (mut input, mut heard) = (xml.as_bytes(), String::new());
        while self.stream.wants_frames()
            && let Some(frame) = self.framer.next(&mut input, &self.stream.limits()).unwrap()
        {
            heard += &self.step(|stream, io| stream.frame(frame, io));
        }
        heard
    }

    fn deliver(&mut self, seq: u64, stamp: u64) -> String {
        let delivery = Delivery {
            seq,
            origin: Origin::Stored { stamp },
            at: heronry_rows::Timestamp(seq),
            stanza: stanza("<message/>").into(),
            to: Addressee::Named,
        };
        self.step(|stream, io| {
            stream.from_shard(
                ToEdge::Deliver {
                    conn: Conn(1),
                    delivery,
                },
                io,
            );
        })
    }

    fn step(&mut self, step: impl FnOnce(&mut ServerStream, &mut Io<'_>)) -> String {
        let (mut bytes, mut out) = (Vec::new(), Vec::new());
        let mut io = Io {
            any_progressed_at: None,
            feature_level: heronry_broker_engine::levels::HIGHEST,
            policy: &self.policy,
            elapsed: self.now,
            random: &mut Seeded(1),
            bytes: &mut bytes,
            taken: 0,
            out: &mut out,
        };
        step(&mut self.stream, &mut io);
        self.stream.flush(&mut io);
        let written = String::from_utf8(bytes).unwrap();
        out.into_iter()
            .fold(written, |heard, output| heard + self.perform(output).as_str())
    }

    fn perform(&mut self, output: Output) -> String {
        match output {
            Output::CheckCertificate(domain) => {
                let result = match domain == self.certified {
                    true => Ok(Identity {
                        proof: Proof::Certificate,
                        expires: Some(CERTIFICATE_EXPIRES),
                    }),
                    false => Err(Failure::temporary(Step::Certificate, "of another domain")),
                };
                return self.step(|stream, io| stream.certificate_checked(result, io));
            }
            Output::Shard(ToShard::Bind { conn, account, .. }) => {
                let result = Ok(Box::new(Binding {
                    session: SessionId::default(),
                    full: account.with_resource("1").unwrap(),
                    accepted: 0,
                    released: 0,
                    managed: None,
                    presence: None,
                    flags: None,
                    given: Vec::new(),
                }));
                return self.step(|stream, io| stream.from_shard(ToEdge::Bound { conn, result }, io));
            }
            Output::Shard(message) => self.to_shard.push(message),
            Output::Restart => self.framer.restart(),
            Output::CheckKey(_) => self.keys_checked += 1,
            Output::StartTls(_) | Output::Authenticated(..) | Output::Refused(..) => {}
        }
        String::new()
    }

    fn submitted(&self) -> usize {
        self.to_shard
            .iter()
            .filter(|message| matches!(message, ToShard::Submit { .. }))
            .count()
    }

    fn last_event(&self) -> Option<&StreamEvent> {
        self.to_shard.iter().rev().find_map(|message| match message {
            ToShard::Federation { report, .. } => Some(&report.event),
            _ => None,
        })
    }
}

#[test]
fn a_dialback_answer_counts_only_for_the_request_of_its_stream() {
    let mut incoming = Peer::new(true, "");
    assert!(
        incoming
            .say(&[OPEN, &claim("b.example"), VALID, MESSAGE].concat())
            .contains("<not-authorized")
    );
    assert_eq!(incoming.submitted(), 0);
    for answer in [
        VALID.replace("b.example", "c.example"),
        VALID.replace("result", "verify id='s1'"),
    ] {
        let mut outgoing = Peer::dialed("");
        assert!(outgoing.say(&answer).contains("<not-authorized"), "{answer}");
        assert_eq!(outgoing.last_event(), None);
    }
}

#[test]
fn a_key_is_valid_for_its_domains_and_stream_only() {
    // XEP-0220 §2.1.1.
    let example =
        Secret::new(b"s3cr3tf0rd14lb4ck").key(&domain("montague.example"), &domain("capulet.example"), "D60000229F");
    assert_eq!(
        &*example,
        "b4835385f37fe2895af6c196b59097b16862406db80559900d96bf6fa7d23df3"
    );
    let key = Secret::new(b"secret").key(&domain("b.example"), &domain("pubsub.a.example"), "7");
    let mut peer = Peer::new(true, "");
    peer.say(OPEN);
    for (attributes, verdict) in [
        ("from='b.example' to='pubsub.a.example' id='7'", "'valid'"),
        ("from='b.example' to='pubsub.a.example' id='8'", "'invalid'"),
        ("from='b.examplepubsub.' to='a.example' id='7'", "'invalid'"),
        ("from='b.example' to='c.example' id='7'", "item-not-found"),
    ] {
        assert!(
            peer.say(&format!("<db:verify {attributes}>{key}</db:verify>"))
                .contains(verdict),
            "{attributes}"
        );
    }
}

#[test]
fn a_certificate_proves_no_other_domain() {
    let mut peer = Peer::new(true, "c.example");
    peer.policy.require_certificate = vec![DomainPattern::All];
    assert!(!peer.say(OPEN).contains("EXTERNAL"));
    assert!(peer.say(EXTERNAL).contains("<invalid-mechanism"));
    assert!(peer.say(&claim("b.example")).contains("<not-authorized"));
    // XEP-0344 §2.4.
    assert!(
        Peer::new(true, "c.example")
            .say(&[OPEN, &claim("c.example")].concat())
            .contains("'valid'")
    );

    let as_c = EXTERNAL.replace(">=<", ">Yy5leGFtcGxl<");
    assert!(
        Peer::new(true, "b.example")
            .say(&[OPEN, &as_c].concat())
            .contains("<invalid-authzid")
    );
    let restarted = [OPEN, EXTERNAL, &OPEN.replace("b.example", "c.example")].concat();
    assert!(Peer::new(true, "b.example").say(&restarted).contains("<not-authorized"));
}

#[test]
fn every_stanza_needs_a_pair_that_is_authenticated_on_its_stream() {
    for (stanza, condition) in [
        ("<message from='c.example' to='a.example'/>", "<invalid-from"),
        ("<message from='sub.b.example' to='a.example'/>", "<invalid-from"),
        ("<message from='admin@a.example' to='a.example'/>", "<invalid-from"),
        ("<message from='b.example' to='c.example'/>", "<host-unknown"),
        ("<message from='b.example'/>", "<improper-addressing"),
        ("<message to='a.example'/>", "<improper-addressing"),
    ] {
        let mut peer = Peer::authenticated();
        assert!(
            peer.say(&[&claim("c.example"), stanza, MESSAGE].concat())
                .contains(condition),
            "{stanza}"
        );
        assert_eq!(peer.submitted(), 0);
    }
    assert!(
        Peer::dialed("")
            .say(&[VALID, MESSAGE].concat())
            .contains("<not-authorized")
    );
    let mut bidirectional = Peer::dialed("<bidi xmlns='urn:xmpp:features:bidi'/>");
    bidirectional.say(&[VALID, MESSAGE].concat());
    assert_eq!(bidirectional.submitted(), 1);
}

#[test]
fn an_incoming_stream_carries_several_pairs() {
    let mut peer = Peer::authenticated();
    assert!(
        peer.say("<db:result from='b.example' to='pubsub.a.example'>key</db:result>")
            .contains("'valid'")
    );
    assert_eq!(peer.say(&[claim("c.example"), claim("d.example")].concat()), "");
    assert!(peer.say(&claim("e.example")).contains("<resource-constraint"));
    assert!(
        peer.step(|stream, io| stream.key_checked(Ok(()), io))
            .contains("to='c.example' type='valid'")
    );
    let wrong = Failure::permanent(Step::Dialback, "invalid");
    assert!(
        peer.step(|stream, io| stream.key_checked(Err(wrong), io))
            .contains("<forbidden")
    );
    peer.say("<message from='C.Example' to='a.example'/><message from='b.example' to='pubsub.a.example'/>");
    assert_eq!(peer.submitted(), 2);
}

#[test]
fn a_connection_of_a_stranger_causes_one_dialback() {
    let mut peer = Peer::new(true, "");
    peer.say(OPEN);
    assert!(peer.say(&claim("pubsub.a.example")).contains("<not-allowed"));
    for number in 0..10 {
        peer.say(&claim(&format!("{number}.example")));
    }
    let refused = Failure::temporary(Step::Tcp, "refused");
    assert!(
        peer.step(|stream, io| stream.key_checked(Err(refused), io))
            .ends_with("</stream:stream>")
    );
    assert_eq!(peer.keys_checked, 1);
}

#[test]
fn nothing_is_authenticated_before_required_tls() {
    let mut peer = Peer::new(false, "b.example");
    assert!(peer.say(OPEN).ends_with("<required/></starttls></stream:features>"));
    assert!(peer.say(EXTERNAL).contains("<invalid-mechanism"));
    assert!(peer.say(&claim("b.example")).contains("<policy-violation"));
}

#[test]
fn an_expired_certificate_ends_the_stream_after_its_stanzas_are_acknowledged() {
    let mut peer = Peer::authenticated();
    peer.say("<enable xmlns='urn:xmpp:sm:3'/>");
    assert_eq!(peer.say(&[MESSAGE, "<r xmlns='urn:xmpp:sm:3'/>"].concat()), "");
    assert_eq!(peer.stream.deadline(), CERTIFICATE_EXPIRES);
    peer.now = CERTIFICATE_EXPIRES;
    assert_eq!(peer.step(ServerStream::tick), "");
    let last = peer.step(|stream, _| stream.accepted(1));
    assert!(last.contains("h='1'/><stream:error><reset"), "{last}");
    peer.say(&[MESSAGE, "</stream:stream>"].concat());
    assert_eq!(peer.submitted(), 1);
    assert!(matches!(peer.to_shard.last(), Some(ToShard::Detach { .. })));
}

#[test]
fn what_a_new_leader_repeats_is_written_once_and_acknowledged_by_its_new_number() {
    let mut peer = Peer::dialed("<sm xmlns='urn:xmpp:sm:3'/>");
    peer.say(&[VALID, "<enabled xmlns='urn:xmpp:sm:3'/>"].concat());
    assert_eq!(peer.deliver(100, 1), "<message/><r xmlns='urn:xmpp:sm:3'/>");
    assert_eq!(peer.deliver(101, 2), "<message/>");
    peer.stream.attach();
    peer.step(ServerStream::leading);
    assert_eq!([peer.deliver(50, 1), peer.deliver(51, 2)], ["", ""]);
    peer.say("<a xmlns='urn:xmpp:sm:3' h='1'/>");
    assert!(matches!(peer.last_event(), Some(StreamEvent::Open(_))));
    peer.say("<a xmlns='urn:xmpp:sm:3' h='2'/>");
    assert_eq!(peer.last_event(), Some(&StreamEvent::Acknowledged(51)));

    peer.deliver(52, 3);
    peer.now = Duration::from_secs(30);
    assert!(peer.step(ServerStream::tick).contains("<connection-timeout"));
}
