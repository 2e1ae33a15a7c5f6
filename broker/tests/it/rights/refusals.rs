//! Refusals: a client cannot tell a block, a label or a thing that is not for it from what does not exist.

use super::losses::Loss;
use super::reading::READ_OF_TWIN;
use super::scene::{PUBSUB, STATE, Scene, TWIN, aside, iq, pubsub};
use super::writing::control;
use crate::mqtt::message;
use heronry_mqtt::Connect;

const QUESTION_OF_GATEWAY: &str = "<may xmlns='urn:heronry:gateway:0' action='control'/>";

#[test]
fn an_account_that_blocks_answers_as_one_that_does_not_exist() {
    let mut scene = after(Loss::Blocked);
    for request in [
        "<message type='chat' id='m' to='bob@example.org'><body>hello</body></message>".to_owned(),
        iq("get", "bob@example.org/aside", "<ping xmlns='urn:xmpp:ping'/>"),
        iq(
            "get",
            "bob@example.org",
            "<query xmlns='http://jabber.org/protocol/disco#info'/>",
        ),
        pubsub("get", "bob@example.org", "<items node='mood'/>"),
        iq("get", "bob@example.org", QUESTION_OF_GATEWAY),
    ] {
        assert_alike(&mut scene, &request, "bob");
    }
    let client = scene.client(Connect::default());
    let answers = ["bob", "nobody"].map(|name| {
        scene
            .world
            .publish(client, message(&format!("$xmpp/to/{name}@example.org"), "hello", 1));
        scene.world.clients[client].answers.pop()
    });
    assert_eq!(answers[0], answers[1]);
}

#[test]
fn a_thing_that_is_not_for_a_caller_answers_as_one_that_does_not_exist() {
    for loss in [Loss::Sale, Loss::Disown, Loss::OwnersRule, Loss::Contract] {
        let mut scene = after(loss);
        for request in [
            iq("get", TWIN, READ_OF_TWIN),
            iq("get", TWIN, "<state xmlns='urn:heronry:things:0'/>"),
            control("1", ""),
            iq("get", "bob@example.org", QUESTION_OF_GATEWAY),
            pubsub("get", PUBSUB, &format!("<items node='{STATE}'/>")),
        ] {
            assert_alike(&mut scene, &request, "bob");
        }
        // Only operators learn the difference.
        let mut denied = scene
            .world
            .incidents
            .iter()
            .filter(|it| it.cause.name() == "denied-by-owner");
        assert!(denied.any(|it| &*it.device == "bob@example.org"), "{loss:?}");
    }
}

#[test]
fn an_item_above_the_clearance_is_answered_as_one_that_does_not_exist() {
    let mut scene = after(Loss::Clearance);
    let item = format!("<item id='plan'><x xmlns='x'/></item>{}", scene.label());
    scene.order(
        "fay",
        &pubsub("set", PUBSUB, &format!("<publish node='{STATE}'>{item}</publish>")),
    );
    let request = pubsub(
        "get",
        PUBSUB,
        &format!("<items node='{STATE}'><item id='plan'/></items>"),
    );
    assert!(scene.send(&aside("fay"), &request).contains("<x xmlns='x'/>"));
    assert_alike(&mut scene, &request, "plan");
}

fn after(loss: Loss) -> Scene {
    let mut scene = Scene::at_home(loss);
    scene.create_topic(STATE, &[]);
    scene.take_right();
    scene
}

/// Dan gets the same answer to a request as to one with a name that nothing has.
#[track_caller]
fn assert_alike(scene: &mut Scene, request: &str, name: &str) {
    let answer = scene.dan_sends(request);
    let about_nothing = scene.dan_sends(&request.replace(name, "nothing"));
    assert_ne!(answer, "", "{request}");
    assert_eq!(answer, about_nothing.replace("nothing", name), "{:?}", scene.loss);
}
