use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::*;

const HEADER: &str = "<?xml version='1.0'?><stream:stream xmlns:stream='http://etherx.jabber.org/streams'>";

/// An HTTP request, as its client sees it.
#[derive(Default)]
struct Exchange {
    response: RefCell<String>,
    closed: Cell<bool>,
}

impl Exchange {
    fn has(&self, text: &str) -> bool {
        self.response.borrow().contains(text)
    }

    fn is_answered(&self) -> bool {
        self.has("<body")
    }
}

impl Reply for Rc<Exchange> {
    fn send(self, body: Bytes) {
        self.response.replace(String::from_utf8(body.into()).unwrap());
    }

    fn is_closed(&self) -> bool {
        self.closed.get()
    }
}

/// A session whose next request is number 11, under virtual time.
struct Client {
    session: Session<Rc<Exchange>>,
    now: Duration,
}

fn request(attributes: &str, payloads: &str) -> Request {
    let body = format!("<body xmlns='{}' {attributes}>{payloads}</body>", bosh::NS);
    Request::parse(body.as_bytes(), usize::MAX).unwrap()
}

impl Client {
    fn new(hold: u8) -> Self {
        let (first, now) = (
            request(&format!("rid='10' to='a' wait='30' hold='{hold}'"), ""),
            Duration::ZERO,
        );
        let session = Session::new("s".into(), &first, Rc::default(), &Limits::default(), now);
        let mut client = Self { session, now };
        assert!(client.read().starts_with("<stream:stream"));
        assert_eq!(client.write(HEADER), HEADER.len());
        client
    }

    fn post(&mut self, attributes: &str, payloads: &str) -> Rc<Exchange> {
        let exchange = Rc::default();
        self.session
            .request(request(attributes, payloads), Rc::clone(&exchange), self.now);
        self.pass(0);
        exchange
    }

    fn read(&mut self) -> String {
        let mut buffer = [0; 1024];
        let length = self.session.read(&mut buffer, self.now);
        String::from_utf8(buffer[..length].into()).unwrap()
    }

    fn write(&mut self, stream: &str) -> usize {
        self.session.write(stream.as_bytes(), self.now).unwrap()
    }

    fn pass(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        self.session.expire(self.now);
    }
}

#[test]
fn payloads_are_read_in_the_order_of_their_ids() {
    let mut client = Client::new(1);
    client.post("rid='12'", "<b/>");
    assert_eq!(client.read(), "");
    client.post("rid='11'", "<a/>");
    assert_eq!([client.read(), client.read()], ["<a/>", "<b/>"]);
}

#[test]
fn a_request_is_held_until_the_next_one_or_its_time() {
    let mut client = Client::new(1);
    let [first, second] = ["rid='11'", "rid='12'"].map(|rid| client.post(rid, ""));
    client.pass(29);
    assert!(first.is_answered() && !second.is_answered());
    client.pass(1);
    assert!(second.is_answered());
}

#[test]
fn a_closed_request_carries_nothing_and_its_copy_is_not_read_again() {
    let mut client = Client::new(1);
    let first = client.post("rid='11'", "<a/>");
    assert_eq!(client.read(), "<a/>");
    first.closed.set(true);
    assert_eq!(client.write("<message/>"), 0);
    let copy = client.post("rid='11'", "<a/>");
    client.write("<message/>");
    assert!(first.has("type='error'") && copy.has("<message"));
    assert_eq!(client.read(), "");
}

#[test]
fn unread_input_holds_the_client_back() {
    let mut client = Client::new(1);
    let posted = [11, 12, 13, 14].map(|rid| client.post(&format!("rid='{rid}'"), "<a/>"));
    assert!(posted.iter().all(|exchange| !exchange.is_answered()));
    assert_eq!(Rc::strong_count(&posted[3]), 1, "it is beyond the window");
    client.pass(30);
    client.pass(600);
    assert!(!client.session.is_over());
}

#[test]
fn an_inactive_session_ends_and_a_pause_defers_that() {
    for (pause, seconds) in [(None, 60), (Some(90), 90), (Some(u64::MAX), 120)] {
        let mut client = Client::new(1);
        if let Some(pause) = pause {
            assert!(client.post(&format!("rid='11' pause='{pause}'"), "").is_answered());
        }
        client.pass(seconds - 1);
        assert!(!client.session.is_over());
        client.pass(1);
        assert!(client.session.is_over());
    }
}

#[test]
fn polling_too_often_ends_the_session() {
    let mut client = Client::new(0);
    assert!(client.post("rid='11'", "").is_answered());
    client.pass(1);
    assert!(!client.post("rid='12'", "").has("terminate"));
    assert!(client.post("rid='13'", "").has("policy-violation"));
}

#[test]
fn stanzas_before_a_stream_error_have_their_own_response() {
    let mut client = Client::new(1);
    let stream = "<message/><stream:error/></stream:stream>";
    let first = client.post("rid='11'", "");
    let taken = client.write(stream);
    let second = client.post("rid='12'", "");
    client.write(&stream[taken..]);
    assert!(first.has("<message") && !first.has("terminate"));
    assert!(second.has("remote-stream-error") && client.session.is_over());
}
