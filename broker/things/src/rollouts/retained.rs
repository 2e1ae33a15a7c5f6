//! Retained answers: an account that is no thing has no twin, so the check before its job reads the value that it has
//! retained at the answer topic.

use std::time::Duration;

use super::jobs::JobRow;
use super::preconditions::are_enabled;
use crate::Result;
use crate::evaluation::Evaluation;
use heronry_broker_engine::commands::Order;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::rollouts::Phase;
use heronry_mqtt::topic;

/// How long a job waits for that value. A topic that has none does not say so.
const TIMEOUT: Duration = Duration::from_secs(1);

impl JobRow {
    /// Whether its command waits for a retained answer, for which it asks once in each turn.
    pub(super) fn awaits_retained(&mut self, cx: &mut Evaluation<'_>, order: &Order) -> Result<bool> {
        if order.answer_topic.is_empty() || !are_enabled(cx) || !self.is_judged_by_answer(cx)? {
            return Ok(false);
        }
        if self.asked_topic.is_empty() {
            (self.asked_topic, self.waits_until) = (order.answer_topic.clone(), Some(cx.after(TIMEOUT)));
            cx.caused.retained.push(order.answer_topic.clone());
        }
        Ok(self.waits_until.is_some())
    }
}

/// Ends a job that is not sent yet if a value that the home has retained meets the conditions of its success.
pub(crate) fn check(cx: &mut Evaluation<'_>, message: &Message) -> Result<()> {
    let has_asked = |job: &JobRow| job.is_unsent && topic::matches(&job.asked_topic, &message.topic);
    let Some(mut job) = JobRow::all(cx)?.into_iter().find(has_asked) else {
        return Ok(());
    };
    job.credit(cx.now, &message.payload);
    match job.when_done(cx)? {
        Phase::Succeeded => job.succeed(cx),
        _ => Ok(()),
    }
}
