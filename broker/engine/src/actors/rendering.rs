//! The forms in which a notification reaches its recipients. Each is built once.

use std::sync::{Arc, OnceLock};

use super::audience::Member;
use crate::actors::body::{is_about_items, with_body};
use heronry_xmpp::stanza::Stanza;

/// A stanza without a `to`, and what some of its recipients need beyond it.
#[derive(Debug)]
pub struct Rendering {
    /// The form that most recipients get.
    pub stanza: Arc<Stanza>,
    with_body: OnceLock<Option<Box<Stanza>>>,
    is_about_items: OnceLock<bool>,
}

impl Rendering {
    /// The forms of a stanza; none but itself is built yet.
    pub fn new(stanza: Arc<Stanza>) -> Self {
        Self {
            stanza,
            with_body: OnceLock::new(),
            is_about_items: OnceLock::new(),
        }
    }

    /// The notification with a human-readable body, if it has such a form.
    pub fn with_body(&self) -> Option<&Stanza> {
        let render = || with_body(&self.stanza).map(Box::new);
        self.with_body.get_or_init(render).as_deref()
    }

    /// Whether an address with several subscriptions is told which of them it is for (XEP-0060 §7.1.2.4).
    pub fn is_about_items(&self) -> bool {
        *self.is_about_items.get_or_init(|| is_about_items(&self.stanza))
    }

    /// Builds the forms that these members need, so that the shard does not have to.
    pub(super) fn prepare(&self, members: &[Member]) {
        for member in members {
            // A subscriber with a shortcut takes the stanza as it is.
            let Member::Subscriber(subscriptions, None) = member else {
                continue;
            };
            if subscriptions.iter().any(|subscriber| subscriber.options().include_body) {
                self.with_body();
            }
            if subscriptions.len() > 1 {
                self.is_about_items();
            }
        }
    }
}
