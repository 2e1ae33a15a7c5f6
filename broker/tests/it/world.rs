//! The test kit's world as a type of this program, so that each subject can give it the methods that its tests need.

use std::borrow::{Borrow, BorrowMut};
use std::ops::{Deref, DerefMut};

use heronry_broker::shard::Administer;
use heronry_broker::testkit::conversation::{Conversation, How, Stage};
use heronry_broker::testkit::{self, Act, Device, Fault, Stall, Topology};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xml::Element;

pub(crate) struct World(testkit::World);

impl World {
    pub(crate) fn new(topology: Topology, seed: u64, devices: Vec<(&str, bool, Vec<Act>)>) -> Self {
        Self(testkit::World::new(topology, seed, devices))
    }

    pub(crate) fn of(topology: Topology, seed: u64, devices: Vec<Device>) -> Self {
        Self(testkit::World::of(topology, seed, devices))
    }

    pub(crate) fn of_shards(topology: Topology, seed: u64, devices: Vec<Device>, shards: u16) -> Self {
        Self(testkit::World::of_shards(topology, seed, devices, shards))
    }

    pub(crate) fn stage(topology: Topology, seed: u64, conversation: &Conversation) -> Self {
        Self(testkit::World::stage(topology, seed, conversation))
    }

    pub(crate) fn until(&mut self, patience: usize, done: impl Fn(&Self) -> bool) -> bool {
        testkit::World::run_until(self, patience, done)
    }
}

/// Tests name these as functions, or read the world for their arguments. `DerefMut` allows neither.
impl World {
    pub(crate) fn administer(&mut self, shard: usize, request: Administer) {
        self.0.administer(shard, request);
    }

    pub(crate) fn fault(&mut self, fault: Fault) {
        self.0.fault(fault);
    }

    pub(crate) fn expect_fault(&mut self, steps: usize, fault: Fault) {
        self.0.expect_fault(steps, fault);
    }

    pub(crate) fn stall(&mut self, party: Stall) {
        self.0.stall(party);
    }

    pub(crate) fn mqtt_cut(&mut self, client: usize) {
        self.0.mqtt_cut(client);
    }

    pub(crate) fn split(&mut self, shards: u16) {
        self.0.split(shards);
    }
}

impl Stage for World {
    fn connect(&mut self, who: &FullJid, how: How) {
        self.0.connect(who, how);
    }

    fn disconnect(&mut self, who: &FullJid) {
        self.0.disconnect(who);
    }

    fn cut(&mut self, who: &FullJid) {
        self.0.cut(who);
    }

    fn say(&mut self, who: &FullJid, element: &Element) {
        self.0.say(who, element);
    }

    fn hear(&mut self, who: &FullJid) -> Option<Element> {
        self.0.hear(who)
    }

    fn quiet(&mut self) -> Vec<(FullJid, Element)> {
        self.0.quiet()
    }
}

impl Deref for World {
    type Target = testkit::World;

    fn deref(&self) -> &testkit::World {
        &self.0
    }
}

impl DerefMut for World {
    fn deref_mut(&mut self) -> &mut testkit::World {
        &mut self.0
    }
}

impl Borrow<testkit::World> for World {
    fn borrow(&self) -> &testkit::World {
        &self.0
    }
}

impl BorrowMut<testkit::World> for World {
    fn borrow_mut(&mut self) -> &mut testkit::World {
        &mut self.0
    }
}
