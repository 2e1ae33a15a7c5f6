//! gRPC: any operation by its id, and the released methods that no command uses any more.

use futures::TryStreamExt as _;
use heronry_proto::{
    admin::{
        DeviceSearchRequest, DeviceShowRequest, OperateRequest, SendMessageRequest, SessionEndRequest,
        SessionListRequest, UserMessagesRequest, WhyNotRequest, admin_client::AdminClient, why_not_reply::Outcome,
    },
    browse::{SearchRequest, ThingFile, ThingJson, ThingRequest},
};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tonic::{Code, Request, Response, Status, Streaming, transport::Channel};

use super::{Api, things::run};
use crate::process::Place;

type Client = AdminClient<Channel>;

/// A caller of the Admin service.
struct Grpc {
    client: Client,
    key: String,
    runtime: Runtime,
}

impl Grpc {
    fn of(api: &Api<'_>) -> Self {
        let runtime = Runtime::new().unwrap();
        let client = runtime.block_on(Client::connect(format!("http://{}:5280", api.place.ip)));
        let (client, key) = (client.unwrap(), format!("Bearer {}", api.key));
        Self { client, key, runtime }
    }

    fn call<R, T>(
        &self,
        method: impl AsyncFnOnce(&mut Client, Request<R>) -> Result<Response<T>, Status>,
        message: R,
    ) -> Result<T, Code> {
        let mut request = Request::new(message);
        request
            .metadata_mut()
            .insert("authorization", self.key.parse().unwrap());
        let reply = self.runtime.block_on(method(&mut self.client.clone(), request));
        reply.map(Response::into_inner).map_err(|status| status.code())
    }

    fn all<T>(&self, replies: Streaming<T>) -> Vec<T> {
        self.runtime.block_on(replies.try_collect()).unwrap()
    }

    /// The last reply.
    fn operate(&self, id: &str, parameters: &str, body: impl Into<String>) -> Result<Value, Code> {
        let request = OperateRequest {
            operation: id.to_owned(),
            parameters: parameters.to_owned(),
            body: body.into().into(),
            media_type: String::new(),
        };
        let replies = self.all(self.call(Client::operate, request)?);
        Ok(serde_json::from_str(&replies.last().unwrap().json).unwrap())
    }

    fn thing_call(&self, call: &Value) -> Result<Value, Code> {
        let reply = self.call(Client::thing_call, ThingJson { json: call.to_string() })?;
        Ok(serde_json::from_str(&reply.json).unwrap())
    }
}

#[test]
fn an_operation_is_reached_by_its_id_with_its_role_and_bounds() {
    let place = Place::new();
    let _broker = place.start();
    let api = Api::of(&place);
    let key = api.with_key(json!({"name": "eyes", "role": "reader", "domain": "localhost"}));
    let (admin, reader, lamp) = (Grpc::of(&api), Grpc::of(&key), r#"{"address": "lamp"}"#);
    assert_eq!(admin.operate("add_thing", "", lamp).unwrap()["account_created"], true);
    assert_eq!(reader.operate("show_thing", lamp, ""), Ok(api.get("/things/lamp")));
    let imported = admin.operate("import_things", "", "jid,SN,KEY\nm1,1,k\n");
    assert_eq!(imported.unwrap()["registered"], 1);
    for (caller, id, parameters, code) in [
        (&reader, "remove_thing", lamp, Code::PermissionDenied),
        (&reader, "show_cluster", "", Code::PermissionDenied),
        (&admin, "show_thing", r#"{"address": "nobody"}"#, Code::NotFound),
        (&admin, "show_thing", "", Code::InvalidArgument),
        (&admin, "list_things", lamp, Code::InvalidArgument),
        (&admin, "list_things", "[]", Code::InvalidArgument),
        (&admin, "make_backup", "", Code::InvalidArgument),
        (&admin, "make_tea", "", Code::Unimplemented),
    ] {
        assert_eq!(caller.operate(id, parameters, ""), Err(code), "{id} {parameters}");
    }
    let large = " ".repeat(1 << 20) + lamp;
    assert_eq!(admin.operate("add_thing", "", large), Err(Code::InvalidArgument));
    assert_eq!(admin.operate("remove_thing", lamp, ""), Ok(Value::Null));
    run(&place, "api-key remove eyes --domain localhost").ok();
    assert_eq!(reader.operate("list_things", "", ""), Err(Code::Unauthenticated));
}

#[test]
fn released_methods_answer_about_devices_and_things() {
    let place = Place::new();
    let _broker = place.start();
    let (grpc, lamp) = (Grpc::of(&Api::of(&place)), || "lamp@localhost".to_owned());
    let (file, how) = ("jid,SN,KEY\nlamp,1,k\n".into(), "{}".to_owned());
    let steps = grpc.all(grpc.call(Client::thing_import, ThingFile { file, how }).unwrap());
    assert!(steps[0].json.contains(r#""registered":1"#), "{steps:?}");
    let pages = grpc.all(grpc.call(Client::thing_list, SearchRequest::default()).unwrap());
    let name: ThingRequest = pages.iter().find_map(|it| it.things.first()?.name.clone()).unwrap();
    assert_eq!(grpc.call(Client::thing_show, name).unwrap().tags["SN"], "1");

    let search = DeviceSearchRequest {
        text: "lamp".to_owned(),
        ..Default::default()
    };
    let found = grpc.call(Client::device_search, search).unwrap();
    assert_eq!(found.devices[0].address, lamp());
    let (to, text) = (lamp(), "on".to_owned());
    let sent = grpc.call(Client::send_message, SendMessageRequest { to, text });
    assert_eq!(sent.unwrap().id.len(), 16);
    let shown = grpc.call(Client::device_show, DeviceShowRequest { device: lamp() });
    assert_eq!(shown.unwrap().account.unwrap().name, "lamp");
    let question = WhyNotRequest {
        device: lamp(),
        ..Default::default()
    };
    assert_eq!(
        grpc.call(Client::why_not, question).unwrap().outcome(),
        Outcome::Offline
    );
    let ended = grpc.call(Client::session_end, SessionEndRequest { jid: lamp() });
    assert_eq!(ended, Err(Code::NotFound));
    let stored =
        [false, true, false].map(|drop| grpc.call(Client::user_messages, UserMessagesRequest { jid: lamp(), drop }));
    assert_eq!(stored.map(|reply| reply.unwrap().messages), [1, 1, 0]);
}

/// The sessions that the released method lists, with their transports.
pub(super) fn sessions(api: &Api<'_>, jid: &str) -> Vec<(String, String)> {
    let (grpc, jid, details) = (Grpc::of(api), jid.to_owned(), true);
    let pages = grpc.all(
        grpc.call(Client::session_list, SessionListRequest { jid, details })
            .unwrap(),
    );
    let sessions = pages.into_iter().flat_map(|page| page.sessions);
    let mut found = Vec::from_iter(sessions.map(|it| (it.jid, it.details.unwrap().transport.unwrap())));
    found.sort();
    found
}

#[test]
fn released_calls_about_things_keep_their_json_and_their_roles() {
    let place = Place::new();
    let _broker = place.start();
    run(&place, "user add juliet --no-password").ok();
    run(&place, "user add romeo --no-password").ok();
    let api = Api::of(&place);
    let [operator, reader] =
        ["operator", "reader"].map(|role| Grpc::of(&api.with_key(json!({"name": role, "role": role}))));
    let look = |call: Value| reader.thing_call(&call).unwrap_or_else(|code| panic!("{call}: {code}"));
    let attempt = |call: &Value| {
        assert_eq!(reader.thing_call(call), Err(Code::PermissionDenied), "{call}");
        operator.thing_call(call)
    };
    let act = |call: Value| attempt(&call).unwrap_or_else(|code| panic!("{call}: {code}"));
    let [lamp, as_romeo] = ["", "romeo"]
        .map(|account| json!({"address": "lamp", "node": "", "source": "", "partition": "", "account": account}));
    let all = json!({"domain": "", "cursor": "", "limit": null});

    let added = act(json!({"add": {"address": "lamp", "tags": {"SN": "1", "KEY": "k"}}}));
    act(json!({"claim": {"owner": "juliet", "label": added["label"], "public": true}}));
    act(json!({"add": {"address": "fan", "owner": "juliet"}}));
    act(json!({"tag": ["lamp", {"V": 2}]}));
    assert_eq!(look(json!({"search": [all, ["V=2"]]}))["items"][0]["tags"]["SN"], "1");
    let owned = |cursor: &Value| look(json!({"owned": [{"domain": "", "cursor": cursor, "limit": 1}, "juliet"]}));
    let first = owned(&json!(""));
    assert_ne!(owned(&first["next"])["items"], first["items"]);
    for call in [
        json!({"read": [as_romeo, {}]}),
        json!({"set": [as_romeo, {"values": {"On": true}}]}),
    ] {
        assert_eq!(attempt(&call), Err(Code::FailedPrecondition), "{call}");
    }
    assert!(look(json!({"questions": [all, "juliet"]}))["items"].is_array());
    act(json!({"desire": [lamp, {"desired": {"On": true}}]}));
    assert_eq!(look(json!({"state": lamp}))["desired"]["On"], true);
    act(json!({"rule": [lamp, {"action": "read", "who": "*", "allow": true}]}));
    assert_eq!(look(json!({"rules": lamp}))["rules"][0]["who"], "*");

    let rollout = |call: Value| json!({"rollout": [{"domain": "", "name": "v3"}, call]});
    act(rollout(json!({"add": {"name": "v3", "target": [], "document": {}}})));
    assert_eq!(look(rollout(json!("list")))[0]["name"], "v3");
    assert_eq!(look(rollout(json!({"jobs": ["failed", []]}))), json!([[], null]));
    for (steering, state) in [("pause", "paused"), ("resume", "running"), ("cancel", "cancelled")] {
        act(rollout(json!({"steer": steering})));
        assert_eq!(look(rollout(json!("show")))["state"], state);
    }
    act(rollout(json!({"steer": "remove"})));
    for change in ["clear_rules", "hide", "disown"] {
        assert_eq!(act(json!({"change": [lamp, change]})), Value::Null);
    }
    act(json!({"add": {"address": "lamp"}}));
    act(json!({"change": [lamp, "remove"]}));
    api.ask("GET /things/lamp").problem(404, "no such thing");
}
