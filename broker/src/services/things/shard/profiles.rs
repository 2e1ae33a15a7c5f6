//! Profiles in a shard: what MQTT asks and tells the service about the clients of an account.

use super::ThingsService;
use crate::engine::rights::WritePermit;
use crate::engine::{Effect, Engine, Io};
use crate::link::mqtt::Message;
use crate::policy::Subject;
use crate::rows::read_row;
use crate::services::ServiceTask;
use crate::tables::{Table, account_key};
use crate::things::calls::{self, Purpose};
use crate::things::device::DeviceRow;
use crate::things::evaluation::Evaluation;
use crate::things::profiles;
use heronry_xmpp::jid::BareJid;

/// A message of an account with a profile, on its way to the twin within one step.
#[derive(Debug)]
pub(crate) struct ProfilePublish {
    account: String,
    message: Message,
}

impl ProfilePublish {
    /// What a client has published, and may copy into the twin of its account.
    pub(crate) fn new(permit: WritePermit<'_, &Message>) -> Self {
        Self {
            account: Subject::at(permit.account(), None).account.to_owned(),
            message: permit.into_object().clone(),
        }
    }
}

impl From<ProfilePublish> for Effect {
    fn from(publish: ProfilePublish) -> Self {
        Self::Service(ServiceTask::Things(Box::new(publish)))
    }
}

impl ThingsService<'_> {
    /// Puts a message into its twin. What the twin has no room for is counted there, as the device cannot be told.
    pub(super) fn profile_publishes(&mut self, publish: &ProfilePublish, io: &mut Io<'_>) {
        let (Ok(home), message) = (BareJid::parse(&publish.account), &publish.message) else {
            return;
        };
        if !self.engine.is_departing(home.as_str())
            && let Err(error) = self.transact_at_home(&home, io, |cx| profiles::published(cx, message))
        {
            let problem = [error
                .text
                .as_deref()
                .unwrap_or_else(|| error.condition.name())
                .to_owned()];
            let noted = self.transact_at_home(&home, io, |cx| profiles::note_unreadable(cx, &message.topic, &problem));
            if let Err(error) = noted {
                tracing::error!(%error, "a message of a thing cannot be put into its twin");
            }
        }
    }

    /// Sends what waits for a thing that has subscribed to a filter. Returns whether it has a profile.
    pub(super) fn profile_subscribes(&mut self, account: &BareJid, filter: &str, io: &mut Io<'_>) -> bool {
        if has_profile(self.engine, account.as_str(), io) != Some(true) {
            return false;
        }
        let waiting = self.transact_at_home(account, io, |cx| calls::with_purpose(cx, Purpose::Set));
        let numbers = waiting.iter().flatten().map(|call| call.number).collect();
        let resume = |cx: &mut Evaluation<'_>, number| profiles::commands::resume(cx, number, filter);
        self.send_waiting(account, (numbers, resume), None, io);
        true
    }
}

/// Whether an account of this shard has chosen a profile; `None` if its row cannot be read.
pub(crate) fn has_profile(engine: &Engine, account: &str, io: &Io<'_>) -> Option<bool> {
    let device = read_row::<DeviceRow>(&engine.rows(io), &account_key(Table::ThingDevice, account, &[]));
    Some(device.ok()?.is_some_and(|device| device.choice().is_some()))
}

/// Whether the owner of a thing with a profile allows it a message of another account, or a retained value.
pub(crate) fn thing_hears(engine: &Engine, account: &str, from: Option<&str>, topic: &str, io: &mut Io<'_>) -> bool {
    let rows = engine.rows(io);
    BareJid::parse(account).is_ok_and(|home| {
        let cx = Evaluation::new(engine, &rows, home, io.now.0, &mut *io.random);
        profiles::hears(&cx, from, topic).unwrap_or_default()
    })
}
