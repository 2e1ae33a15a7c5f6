//! Component streams (XEP-0114 §3): a header, a handshake, and a session for the component's domain.

use subtle::ConstantTimeEq;

use super::{BindRequest, Output, Phase, Responder};
use crate::jid::BareJid;
use crate::random::{Random, token};
use crate::sasl::{Condition, NO_CREDENTIALS};
use crate::stream::StreamError;
use crate::xep::component::{NS, handshake};
use crate::xml::{Element, STREAM, StreamPrefixes, escape_attr, open};

impl Responder {
    /// Answers the stream header of a component.
    pub(super) fn open_component(&mut self, header: &[u8], random: &mut dyn Random) -> Vec<Output> {
        let secret = match self.judge_component(header) {
            Ok(secret) => secret,
            Err(error) => return self.error(error, random),
        };
        let (id, mut text) = (token(random), String::new());
        self.write_component_header(&id, &mut text);
        self.phase = Phase::ComponentHandshake(handshake(&id, &secret));
        vec![Output::Send(text.into_bytes())]
    }

    /// Notes which component the header names, and returns its secret.
    fn judge_component(&mut self, header: &[u8]) -> Result<Box<str>, StreamError> {
        let header = open::parse(header, &self.limits())?;
        if header.default_ns() != NS {
            return Err(StreamError::invalid_namespace().with_text("only jabber:component:accept is served here"));
        }
        let name = header.to.as_deref().and_then(|to| BareJid::parse(to).ok());
        let secrets = self.config.component_secrets.as_ref();
        let secret = name.as_ref().and_then(|name| secrets?.get(name));
        let secret = secret.ok_or_else(|| StreamError::host_unknown().with_text("no such component is configured"))?;
        self.stream.prefixes = StreamPrefixes::declared(&header, NS);
        self.stream.host = name;
        Ok(secret.clone())
    }

    /// The header has no version: no stream features follow.
    pub(super) fn write_component_header(&mut self, id: &str, out: &mut String) {
        self.stream.answered = true;
        out.push_str(&format!(
            "<?xml version='1.0'?><stream:stream xmlns='{NS}' xmlns:stream='{STREAM}' id='{id}'"
        ));
        if let Some(name) = &self.stream.host {
            out.push_str(" from='");
            escape_attr(name.as_str(), out);
            out.push('\'');
        }
        out.push('>');
    }

    /// Takes the first element of a component, which has one attempt.
    pub(super) fn verify_component(&mut self, element: &Element, random: &mut dyn Random) -> Vec<Output> {
        let proof = element.text().trim().to_ascii_lowercase();
        let is_proven = element.is("handshake", NS)
            && matches!(&self.phase, Phase::ComponentHandshake(expected)
                if bool::from(expected.as_bytes().ct_eq(proof.as_bytes())));
        let name = self.stream.host.as_ref().filter(|_| is_proven);
        let Some(jid) = name.and_then(|name| name.with_resource(&token(random)).ok()) else {
            let mut outputs = vec![Output::NotAuthenticated(Condition::NotAuthorized)];
            outputs.extend(self.error(StreamError::not_authorized(), random));
            return outputs;
        };
        self.phase = Phase::ComponentBinding;
        vec![Output::Bind(BindRequest {
            jid,
            generated: true,
            version: NO_CREDENTIALS,
            own: false,
            enable: None,
            carbons: false,
        })]
    }
}
