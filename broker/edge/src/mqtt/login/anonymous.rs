//! Anonymous logins. A CONNECT is anonymous before any password is tried, so a wrong one never leads here.

use std::sync::atomic::Ordering;

use heronry_mqtt::{Connect, Error, Reason};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{ChannelBindings, Mechanism, NO_CREDENTIALS, ServerExchange, ServerStep};

use super::{Login, WRONG_CREDENTIALS, has_wildcard};
use crate::mqtt::session::Session;
use crate::mqtt::translate::Terms;
use crate::mqtt::{Anonymous, Context, UNREACHABLE};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ToShard;
use heronry_broker_engine::link::admission::{Admission, Admitted, Refusal};
use heronry_broker_engine::link::mqtt::ANONYMOUS;

impl Login {
    /// Whether a CONNECT is anonymous unless its user name is that of an account.
    pub(super) fn may_be_anonymous(&self, connect: &Connect, cx: &Context<'_, '_>) -> bool {
        let responder = &cx.config.edge.responder;
        let is_bare = connect.username.as_ref().is_none_or(|name| name.is_empty())
            && connect.password.as_ref().is_none_or(|password| password.is_empty());
        let is_wanted = match self.listener.anonymous {
            Anonymous::Refused => false,
            Anonymous::WithoutCredentials => is_bare,
            Anonymous::UnknownUsers => is_bare || !(responder.outside.tokens || responder.outside.passwords),
        };
        is_wanted && !has_wildcard(connect) && !self.listener.is_by_certificate && self.certified(cx).is_empty()
    }

    /// Lets such a client in, after the shard of the account that it has `named` has said that there is none.
    pub(super) fn begin_anonymous(
        &mut self,
        connect: Box<Connect>,
        named: Option<BareJid>,
        terms: Terms,
        cx: &mut Context<'_, '_>,
    ) -> Result<Option<Session>, Error> {
        if cx.config.edge.responder.feature_level.load(Ordering::Relaxed) < levels::ANONYMOUS_MQTT {
            let text = "the cluster's feature level is too low for anonymous clients";
            return Err(Error::new(Reason::SERVER_UNAVAILABLE, text));
        }
        let exchange = ServerExchange::new(Mechanism::Anonymous, "", ChannelBindings::none());
        self.attempt = Some((exchange, terms));
        let Some(named) = named else {
            return self.enter_anonymously(cx);
        };
        let admission = Box::new(Admission {
            account: named.to_string(),
            enters_admins: true,
            ..Admission::default()
        });
        self.undecided = Some(connect);
        self.ask(
            named.as_str(),
            ToShard::Admit {
                conn: cx.conn,
                admission,
            },
            cx,
        );
        Ok(None)
    }

    /// Takes that shard's answer. The name of an account, also of a disabled one, needs its credentials.
    pub(super) fn decide_anonymous(
        &mut self,
        connect: &Connect,
        answer: &Admitted,
        cx: &mut Context<'_, '_>,
    ) -> Result<Option<Session>, Error> {
        self.asked = None;
        match answer.result() {
            Err(Refusal::UnknownAccount) => self.enter_anonymously(cx),
            Err(Refusal::Unavailable) => Err(UNREACHABLE),
            _ => {
                let (_, terms) = self.attempt.take().ok_or(WRONG_CREDENTIALS)?;
                self.begin(connect, terms, cx)
            }
        }
    }

    fn enter_anonymously(&mut self, cx: &mut Context<'_, '_>) -> Result<Option<Session>, Error> {
        let account = self.listener.account(ANONYMOUS, &cx.config.edge.responder);
        let success = ServerStep::Success {
            account: account.ok_or(WRONG_CREDENTIALS)?,
            version: NO_CREDENTIALS,
            additional: None,
            password: None,
        };
        self.take(success, cx)
    }
}
