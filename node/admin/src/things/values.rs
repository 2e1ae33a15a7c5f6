//! Values of a thing, by way of its twin: reads, control, and the desired state.

use heronry_xmpp::{
    stanza::IqType,
    xep::iot::{
        FieldTypes, NS_HERONRY, Selection,
        control::SetRequest,
        json as forms,
        sensor_data::{ReadRequest, Response},
        twin,
    },
    xml::Element,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tonic::Status;

use super::{Act, Acting, ThingRef};
use crate::{
    errands::{refused, unreadable},
    service::AdminService,
};

/// What is read.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FieldNames {
    /// The names of fields. Without any: all.
    #[serde(default)]
    pub fields: Vec<String>,
}

/// The momentary values of a thing.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Readings {
    /// The values that were read.
    pub fields: Vec<Reading>,
    /// Why the others could not be read.
    pub failures: Vec<String>,
}

/// The value of a field.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "FieldReading")]
pub struct Reading {
    /// The id of its node; empty for the device itself.
    pub node: String,
    /// Such as `Temperature`.
    pub name: String,
    /// Such as `boolean`, `number` or `string`.
    pub r#type: Option<String>,
    /// A boolean, a number or a string.
    pub value: Value,
    /// Such as `°C`; may be empty.
    pub unit: String,
    /// When it was measured, as the thing has written it.
    pub time: String,
}

/// Parameters to set.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ThingSetting")]
pub struct Setting {
    /// Each is a boolean, a number, a string, or an object with `type` and `value`.
    pub values: Map<String, Value>,
    /// Seconds for which the request may wait for the thing. With it the answer comes at once, and the account gets a
    /// message with the outcome.
    pub wait: Option<u32>,
}

/// What has come of a control request.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SettingOutcome {
    /// The parameters that the thing has set.
    pub set: Vec<String>,
    /// Until when a request with `wait` waits.
    pub waits_until: Option<String>,
}

/// A change of the desired state.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Desire {
    /// Values that are merged into the desired ones; null deletes one.
    pub desired: Map<String, Value>,
    /// The change is made only if the twin still has this version.
    pub version: Option<u64>,
}

/// The state of a twin.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TwinState {
    /// What the thing has said.
    pub reported: Map<String, Value>,
    /// What it should have.
    pub desired: Map<String, Value>,
    /// The desired values that it has not reported.
    pub delta: Map<String, Value>,
    /// Every change counts it up.
    pub version: u64,
}

impl AdminService {
    /// Asks the thing for its momentary values; its twin answers while it sleeps.
    pub(crate) async fn read_thing(&self, acting: Acting, names: FieldNames) -> Result<Readings, Status> {
        let act = self.audited_act(&acting, "read-thing", "").await?;
        let selection = Selection {
            nodes: act.nodes(),
            names: names.fields,
            types: FieldTypes::MOMENTARY,
            tokens: Vec::new(),
        };
        let request = ReadRequest {
            id: "1".to_owned(),
            selection,
            ..ReadRequest::default()
        };
        let request = request.to_element(self.generation());
        let mut readings = Readings::default();
        for message in self.ask_twin(&act, IqType::Get, &request).await?.1 {
            let Ok(Response::Readout(part)) = Response::parse(&message) else {
                continue;
            };
            for field in &part.fields {
                let reading = serde_json::from_value(forms::of_field(field));
                readings.fields.push(reading.map_err(|_| unreadable())?);
            }
            readings.failures.extend(part.failures.into_iter().map(|it| it.text));
        }
        Ok(readings)
    }

    /// Has the thing set parameters.
    pub(crate) async fn set_thing(&self, acting: Acting, new: Setting) -> Result<SettingOutcome, Status> {
        let parameters = forms::parameters(&new.values).map_err(refused)?.into_iter();
        let parameters = parameters.map(|(name, value)| (name.to_owned(), value)).collect();
        let act = self.audited_act(&acting, "set-thing", "").await?;
        let request = SetRequest {
            nodes: act.nodes(),
            parameters,
            ..SetRequest::default()
        };
        let wait = new.wait.map(|seconds| twin::wait(seconds.max(1).into()));
        let request = request.to_element(self.generation()).with_children(wait);
        let result = self.ask_twin(&act, IqType::Set, &request).await?.0;
        let result = result.ok_or_else(unreadable)?;
        let waits_until = result.attr("expires").map(str::to_owned);
        let set = Selection::of(&result).map_err(|_| unreadable())?.names;
        Ok(SettingOutcome { set, waits_until })
    }

    /// The whole state, as the thing itself sees it.
    pub(crate) async fn show_twin_state(&self, thing: ThingRef) -> Result<TwinState, Status> {
        let act = self.act(&thing.for_itself()).await?;
        self.state_for(&act).await
    }

    /// Changes the desired state, and gives the state afterwards.
    pub(crate) async fn desire_twin_state(&self, acting: Acting, desire: Desire) -> Result<TwinState, Status> {
        let act = self.audited_act(&acting, "desire-state", "").await?;
        let mut document = json!({"state": {"desired": desire.desired}});
        if let Some(version) = desire.version {
            document["version"] = version.into();
        }
        let request = state_element(&act).with_text(document.to_string());
        self.ask_twin(&act, IqType::Set, &request).await?;
        let account = act.thing.clone();
        self.state_for(&Act { account, ..act }).await
    }

    async fn state_for(&self, act: &Act) -> Result<TwinState, Status> {
        let result = self.ask_twin(act, IqType::Get, &state_element(act)).await?.0;
        let document: Value = serde_json::from_str(&result.ok_or_else(unreadable)?.text()).map_err(|_| unreadable())?;
        let part = |name: &str| document["state"][name].as_object().cloned().unwrap_or_default();
        Ok(TwinState {
            reported: part("reported"),
            desired: part("desired"),
            delta: part("delta"),
            version: document["version"].as_u64().unwrap_or_default(),
        })
    }
}

fn state_element(act: &Act) -> Element {
    act.node.onto(Element::new("state", NS_HERONRY))
}
