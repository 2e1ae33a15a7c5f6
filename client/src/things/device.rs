//! Device: the application's sensors, controls and commands, without network and access control.

use std::time::UNIX_EPOCH;

use heronry_xmpp::{
    stanza::StanzaError,
    xep::{
        commands::{self, Action, Status},
        data_forms::{self, FieldType, Form, Kind},
        date_time::date_time,
        iot::{
            Field, Generation, NodeRef, Selection, Value,
            control::{self, SetRequest},
            sensor_data::{Failure, Readout},
        },
    },
    xml::Element,
};

/// The type of a control parameter.
pub trait Parameter: Sized {
    /// The type of its field in a control form.
    const FIELD_TYPE: FieldType = FieldType::TextSingle;

    /// Reads a value; `None` when it is not of this type.
    fn from_value(value: &Value) -> Option<Self>;
}

impl Parameter for bool {
    const FIELD_TYPE: FieldType = FieldType::Boolean;

    fn from_value(value: &Value) -> Option<Self> {
        value.boolean()
    }
}

impl Parameter for i32 {
    fn from_value(value: &Value) -> Option<Self> {
        value.text.trim().parse().ok()
    }
}

impl Parameter for i64 {
    fn from_value(value: &Value) -> Option<Self> {
        value.text.trim().parse().ok()
    }
}

impl Parameter for f64 {
    fn from_value(value: &Value) -> Option<Self> {
        value.number()
    }
}

impl Parameter for String {
    fn from_value(value: &Value) -> Option<Self> {
        Some(value.text.clone())
    }
}

/// A closure of the application; its error is a reason for people.
type Callback<In, Out> = Box<dyn FnMut(&In) -> Result<Out, String> + Send>;

pub(super) struct Sensor {
    pub(super) name: String,
    pub(super) unit: String,
    pub(super) read: Callback<(), Value>,
}

pub(super) struct Control {
    pub(super) name: String,
    pub(super) field_type: FieldType,
    pub(super) accepts: fn(&Value) -> bool,
    pub(super) set: Callback<Value, ()>,
}

pub(super) struct Command {
    pub(super) name: String,
    pub(super) arguments: Vec<String>,
    /// Takes one value for each argument.
    pub(super) execute: Callback<[String], String>,
}

#[derive(Default)]
pub(super) struct Device {
    pub(super) node: NodeRef,
    pub(super) sensors: Vec<Sensor>,
    pub(super) controls: Vec<Control>,
    pub(super) commands: Vec<Command>,
}

impl Device {
    /// Reads the selected sensors.
    pub(super) fn read(&mut self, selection: &Selection) -> Readout {
        let now = date_time(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() * 1_000_000);
        let mut readout = Readout {
            done: true,
            ..Readout::default()
        };
        for sensor in &mut self.sensors {
            let field = Field {
                node: self.node.clone(),
                unit: sensor.unit.clone(),
                writable: self.controls.iter().any(|control| control.name == sensor.name),
                ..Field::momentary(&sensor.name, "", &now)
            };
            if !selection.has_field(&field) {
                continue;
            }
            match (sensor.read)(&()) {
                Ok(value) => readout.fields.push(Field { value, ..field }),
                Err(reason) => readout.failures.push(Failure {
                    node: self.node.clone(),
                    timestamp: now.clone(),
                    text: format!("{}: {reason}", sensor.name),
                }),
            }
        }
        readout
    }

    /// The controls that a request sets, each with its value; an error when a name or a type is wrong.
    pub(super) fn check(
        &self,
        request: &SetRequest,
        generation: Generation,
    ) -> Result<Vec<(usize, Value)>, StanzaError> {
        let form = request
            .form
            .as_ref()
            .map(Form::parse)
            .transpose()
            .map_err(|_| StanzaError::bad_request())?;
        let in_form = form
            .iter()
            .flat_map(Form::own_fields)
            .filter_map(|field| Some((field.var.clone(), field.values.first()?.as_str().into())));
        let mut checked = Vec::new();
        for (name, value) in request.parameters.iter().cloned().chain(in_form) {
            let refused = |error, reason| Err(refusal(error, generation, &name, reason));
            match self.controls.iter().position(|control| control.name == name) {
                Some(index) if (self.controls[index].accepts)(&value) => checked.push((index, value)),
                Some(_) => return refused(StanzaError::bad_request(), "the value has another type"),
                None => return refused(StanzaError::item_not_found(), "there is no such parameter"),
            }
        }
        Ok(checked)
    }

    /// Sets what was [checked](Self::check), and returns the names.
    pub(super) fn set(
        &mut self,
        checked: Vec<(usize, Value)>,
        generation: Generation,
    ) -> Result<Vec<String>, StanzaError> {
        let mut names = Vec::new();
        for (index, value) in checked {
            let control = &mut self.controls[index];
            (control.set)(&value)
                .map_err(|reason| refusal(StanzaError::bad_request(), generation, &control.name, &reason))?;
            names.push(control.name.clone());
        }
        Ok(names)
    }

    /// XEP-0325 §3.3: the allowed parameters, each with the value of the sensor of its name.
    pub(super) fn control_form(&mut self, allowed: &Selection) -> Element {
        let readout = self.read(allowed);
        form(
            self.controls
                .iter()
                .filter(|control| allowed.has_name(&control.name))
                .map(|control| {
                    let values = readout.fields.iter().filter(|field| field.name == control.name);
                    data_forms::Field::of(
                        control.field_type,
                        &control.name,
                        values.map(|field| field.value.text.clone()).collect(),
                    )
                }),
        )
        .to_element()
    }

    /// XEP-0050: a command has one stage at most, so no session is kept.
    pub(super) fn execute(&mut self, request: &commands::Request) -> Result<Element, StanzaError> {
        let command = self
            .commands
            .iter_mut()
            .find(|command| command.name == request.node)
            .ok_or_else(StanzaError::item_not_found)?;
        let session = request
            .session
            .clone()
            .unwrap_or_else(|| heronry_xmpp::random::token(&mut crate::connection::random));
        let answer = |status| commands::answer(&request.node, &session, status);
        match request.action {
            Action::Cancel => return Ok(answer(Status::Canceled)),
            Action::Prev | Action::Next => return Err(commands::refused("bad-action")),
            Action::Execute | Action::Complete => {}
        }
        if request.form.is_none() && !command.arguments.is_empty() {
            let fields = command.arguments.iter().map(|name| data_forms::Field {
                required: true,
                ..data_forms::Field::of(FieldType::TextSingle, name, Vec::new())
            });
            return Ok(commands::only_stage(answer(Status::Executing), &form(fields)));
        }
        let values = command
            .arguments
            .iter()
            .map(|name| Some(request.form.as_ref()?.value(name)?.to_owned()));
        let values = values
            .collect::<Option<Vec<_>>>()
            .ok_or_else(|| commands::refused("bad-payload"))?;
        let note = (command.execute)(&values).map_err(|reason| StanzaError::not_acceptable().with_text(reason))?;
        Ok(answer(Status::Completed).with_child(commands::note("info", note)))
    }
}

fn refusal(error: StanzaError, generation: Generation, name: &str, reason: &str) -> StanzaError {
    error
        .with_text(format!("{name}: {reason}"))
        .with_application(control::parameter_error(generation, name, reason))
}

fn form(fields: impl Iterator<Item = data_forms::Field>) -> Form {
    Form {
        kind: Kind::Form,
        title: None,
        fields: fields.collect(),
    }
}
