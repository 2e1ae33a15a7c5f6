//! Content that the broker itself copies or generates: it reaches no reader whom the policy denies.

use super::losses::Loss;
use super::scene::{STATE, Scene};
use crate::mqtt::rules::apply;
use crate::mqtt::{message, options};
use crate::streams::stream;
use crate::world::World;
use heronry_mqtt::{Ack, Packet, Reason};

/// A member of a consumer that acknowledges nothing by itself.
pub(super) fn member_of(world: &mut World, name: &str, queue: &str) -> usize {
    let member = world.client(name);
    world.clients[member].is_stalled = true;
    assert_eq!(world.subscribe(member, queue, options(1)), Reason(1));
    member
}

/// Makes a dead letter of the oldest record that a member holds.
pub(super) fn reject(world: &mut World, member: usize) {
    world.calm();
    let id = world.clients[member].messages.remove(0).id;
    let reason = Reason::PAYLOAD_FORMAT_INVALID;
    world.mqtt_send(member, Packet::PubAck(Ack { reason, ..Ack::new(id) }));
    world.calm();
}

#[test]
fn a_dead_letter_has_no_payload_under_rules_that_are_newer_than_its_record() {
    let Scene { mut world, lamp, .. } = Scene::at_home(Loss::Outcast);
    world.put_stream(stream("s", "d/#"));
    let member = member_of(&mut world, "fay/c", "$queue/s/q");
    let monitor = world.subscriber("dan/c", "dead-letters/#", 1);
    for value in ["1", "2"] {
        world.publish(lamp, message(STATE, value, 1));
    }
    reject(&mut world, member);
    assert_eq!(world.got(monitor), ["dead-letters/s/q 1"]);
    apply(
        &mut world,
        "allow subscribe who=fay topics=#,$queue/#
         allow subscribe who=dan topics=dead-letters/#",
    );
    reject(&mut world, member);
    assert!(!format!("{:?}", world.clients[monitor].messages).contains(STATE));
    assert_eq!(world.got(monitor), ["dead-letters/s/q "]);
}
