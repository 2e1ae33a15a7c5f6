//! Rooms that are large, idle or at a limit, and accounts that are removed.

use std::time::Duration;

use super::*;
use heronry_broker::shard::{Account, Administer, Config};
use heronry_broker::tables::Table;
use heronry_broker::testkit::probe;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{Mechanism, Password, ScramHash, ScramKeys};
use heronry_xmpp::xep::muc::{NS, NS_ADMIN, NS_OWNER};

const ROOM: &str = "hall@conference.example.org";

/// A persistent room with its owner in it.
struct Hall {
    broker: Lone,
    owner: Conn,
}

impl Hall {
    fn new(configure: impl FnOnce(&mut Config)) -> Self {
        let mut broker = Lone::new(|responder, shard, _| {
            responder.mechanisms.push(Mechanism::Anonymous);
            configure(shard);
        });
        let owner = account(&mut broker, "owner");
        let mut hall = Self { broker, owner };
        hall.enter(owner, "owner");
        assert!(hall.switch_on("persistentroom").contains("type='result'"));
        hall
    }

    fn enter(&mut self, conn: Conn, nick: &str) -> String {
        self.broker.say(
            conn,
            &format!("<presence to='{ROOM}/{nick}'><x xmlns='{NS}'/></presence>"),
        )
    }

    /// A new occupant, and what it hears.
    fn guest(&mut self, number: usize) -> (Conn, String) {
        let (conn, _) = session(&mut self.broker, &auth("ANONYMOUS", "guest"));
        (conn, self.enter(conn, &format!("guest{number}")))
    }

    fn ask(&mut self, type_: &str, ns: &str, content: &str) -> String {
        let query = format!("<query xmlns='{ns}'>{content}</query>");
        self.broker.say(
            self.owner,
            &format!("<iq type='{type_}' id='1' to='{ROOM}'>{query}</iq>"),
        )
    }

    fn switch_on(&mut self, option: &str) -> String {
        let field = format!("<field var='muc#roomconfig_{option}'><value>1</value></field>");
        self.ask(
            "set",
            NS_OWNER,
            &format!("<x xmlns='jabber:x:data' type='submit'>{field}</x>"),
        )
    }

    fn add_members(&mut self, members: usize) -> String {
        let item = |number| format!("<item affiliation='member' jid='m{number}@example.org' nick='m{number}'/>");
        self.ask("set", NS_ADMIN, &(0..members).map(item).collect::<String>())
    }

    fn speak(&mut self) -> String {
        self.broker.say(
            self.owner,
            &format!("<message type='groupchat' to='{ROOM}'><body>hark</body></message>"),
        )
    }

    /// The tables of rooms that have rows, once all is done.
    fn tables(&mut self) -> Vec<Table> {
        (0..4).for_each(|_| self.broker.pass(Duration::from_secs(11)));
        let keys = [self.broker.rows_of(ROOM), self.broker.rows_of_shard()].concat();
        let has_rows = |table: &Table| keys.iter().any(|key| Table::of_key(key) == Some(*table));
        Table::ALL
            .iter()
            .copied()
            .filter(|table| format!("{table:?}").starts_with("Room"))
            .filter(has_rows)
            .collect()
    }
}

fn jid(name: &str) -> BareJid {
    BareJid::new(Some(name), "example.org").unwrap()
}

fn account(broker: &mut Lone, name: &str) -> Conn {
    let keys = ScramKeys::derive(ScramHash::Sha1, &Password::new("secret").unwrap(), b"salt", 4096).unwrap();
    broker.add(Account {
        jid: jid(name),
        keys: vec![keys],
    });
    session(broker, &plain(name, "secret")).0
}

#[test]
fn large_room_shows_few_occupants_and_reaches_all() {
    let mut hall = Hall::new(|config| config.limits.muc.shown_occupants_max = 3);
    let guests: Vec<Conn> = (0..2100).map(|number| hall.guest(number).0).collect();
    hall.broker.forget_heard();
    hall.broker.rows_read_max = 0;
    let (_, heard) = hall.guest(2100);
    assert_eq!(heard.matches("<presence").count(), 4, "{heard}");
    hall.speak();
    for guest in guests {
        let heard = hall.broker.heard(guest);
        assert!(
            heard.matches("hark").count() == 1 && !heard.contains("<presence"),
            "{heard}"
        );
    }
    assert!(hall.broker.rows_read_max < 50, "{} rows", hall.broker.rows_read_max);
}

#[test]
fn sweep_outlasts_its_leader_and_leaks_no_message() {
    let mut hall = Hall::new(|config| config.limits.muc.shown_occupants_max = 1);
    let guests: Vec<Conn> = (0..300).map(|number| hall.guest(number).0).collect();
    hall.broker.hold_commits();
    hall.switch_on("membersonly");
    hall.speak();
    hall.broker.fail_over(true);
    assert!(hall.speak().contains("hark"));
    for guest in guests {
        let heard = hall.broker.heard(guest);
        assert!(
            heard.matches("code='322'").count() == 1 && !heard.contains("hark"),
            "{heard}"
        );
    }
}

#[test]
fn idle_room_is_rows_and_no_memory() {
    let mut hall = Hall::new(|_| {});
    let is_in_memory = |hall: &Hall| probe::services_text(hall.broker.shard()).contains(ROOM);
    assert!(is_in_memory(&hall));
    hall.broker.cut(hall.owner);
    assert_eq!(
        hall.tables(),
        [
            Table::Room,
            Table::RoomAffiliation,
            Table::RoomDirectory,
            Table::RoomOfUser
        ]
    );
    assert!(!is_in_memory(&hall));
}

#[test]
fn occupants_do_not_outlive_a_crash() {
    let mut hall = Hall::new(|_| {});
    hall.broker.kill(true);
    assert!(!hall.tables().contains(&Table::RoomOccupant));
}

#[test]
fn destroyed_room_leaves_nothing_to_its_successor() {
    let mut hall = Hall::new(|_| {});
    assert!(hall.add_members(400).contains("type='result'"));
    hall.speak();
    hall.ask("set", NS_OWNER, "<destroy/>");
    assert_eq!(hall.tables(), []);
    let heard = hall.enter(hall.owner, "m7");
    assert!(heard.contains("code='201'") && !heard.contains("hark"), "{heard}");
}

#[test]
fn removed_owner_is_succeeded_and_its_name_inherits_nothing() {
    let mut hall = Hall::new(|_| {});
    let deputy = account(&mut hall.broker, "deputy");
    hall.ask("set", NS_ADMIN, "<item affiliation='admin' jid='deputy@example.org'/>");
    hall.broker.administer(Administer::Delete(jid("owner")));
    hall.owner = account(&mut hall.broker, "owner");
    assert!(hall.ask("get", NS_OWNER, "").contains("<forbidden"));
    assert!(hall.enter(deputy, "deputy").contains("affiliation='owner'"));
    hall.broker.administer(Administer::Delete(jid("deputy")));
    assert_eq!(hall.tables(), []);
}

#[test]
fn private_message_for_a_session_that_has_just_ended_is_stored() {
    let mut hall = Hall::new(|config| config.limits.stored_messages_max = 0);
    let guest = account(&mut hall.broker, "guest");
    hall.enter(guest, "guest");
    hall.broker.hold_commits();
    hall.broker.say(
        hall.owner,
        &format!("<message to='{ROOM}/guest'><body>psst</body></message>"),
    );
    hall.broker.cut(guest);
    hall.broker.fail_over(true);
    let (guest, _) = session(&mut hall.broker, &plain("guest", "secret"));
    let heard = hall.broker.say(guest, "<presence/>");
    assert_eq!(heard.matches("psst").count(), 1, "{heard}");
}

#[test]
fn long_list_is_paged() {
    let mut hall = Hall::new(|_| {});
    hall.add_members(5);
    let mut page = |after: &str| {
        let set = format!("<set xmlns='http://jabber.org/protocol/rsm'><max>3</max><after>{after}</after></set>");
        hall.ask("get", NS_ADMIN, &format!("<item affiliation='member'/>{set}"))
    };
    let first = page("");
    let (last, _) = first.split_once("<last>").unwrap().1.split_once('<').unwrap();
    assert_eq!([&first, &page(last)].map(|page| page.matches("<item").count()), [3, 2]);
}

#[test]
fn limits_refuse_and_store_nothing() {
    let mut hall = Hall::new(|config| {
        let limits = &mut config.limits.muc;
        (limits.occupants_max, limits.affiliations_max) = (1, 3);
        (limits.rooms_per_session_max, limits.rooms_per_creator_max) = (1, 1);
    });
    assert!(hall.guest(0).1.contains("the room is full"));
    assert!(hall.add_members(3).contains("too many affiliations"));
    assert!(!hall.tables().contains(&Table::RoomNick));
    assert!(
        hall.enter(hall.owner, &"n".repeat(257))
            .contains("nickname: longer than 256 bytes")
    );
    let other = format!("<presence to='other@conference.example.org/owner'><x xmlns='{NS}'/></presence>");
    assert!(hall.broker.say(hall.owner, &other).contains("at most 1 rooms"));
    hall.broker.say(hall.owner, "<presence type='unavailable'/>");
    assert!(hall.broker.say(hall.owner, &other).contains("too many rooms"));
}
