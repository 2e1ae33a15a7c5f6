//! Explanations: the two decisions, asked for an operator about an attempt that no client makes.
//!
//! The account's shard answers first, and names the other shards that have facts. Each answers the same question with
//! what it knows.

use super::facts::Findings;
use super::{Denial, Facts, Party, ReadCheck, Target, check_read, may_write};
use crate::engine::{Administered, Hooks, Io, Router, Service as _};
use crate::policy::{Action, Explanation, Label, Question, RulesAnswer, Subject, Verdict};
use heronry_xmpp::jid::{self, BareJid, Jid};

/// An attempt at a topic that the engine allows, for the services that have a say in it.
pub struct Explained<'a> {
    /// The account that would make it.
    pub party: Party<'a, 'a>,
    /// What it would do.
    pub action: Action,
    /// Qualified, and without wildcards.
    pub topic: &'a str,
    /// The label that the question names.
    pub label: Option<&'a Label>,
    /// Gets the slots of the shards whose services have facts about it.
    pub further_slots: Vec<u16>,
    /// Gets a condition under which the attempt is allowed, if that has to do with a thing.
    pub condition: Option<&'static str>,
}

impl<H: Hooks> Router<'_, H> {
    /// Answers the question of `heronry policy explain`, whose topic is in this domain.
    pub(in crate::engine) fn explain(&mut self, domain: &str, question: &Question, io: &Io<'_>) -> Administered {
        let Ok(account) = BareJid::parse(Subject::at(&question.subject, None).account) else {
            return Administered::Unknown;
        };
        let Ok(row) = self.engine.account(&account, io) else {
            return Administered::Unavailable;
        };
        let identity = match &row {
            Some(row) => row.identity.clone().unwrap_or_default().with(&question.given),
            None => question.given.clone(),
        };
        let party = Party::named(&question.subject, Some(&identity)).blocking(self.engine.has_block_list(&account, io));
        let (findings, mut further_slots) = (Findings::default(), Vec::new());
        let mut exemption = String::new();
        let decision = match (question.action(), Jid::parse(&question.target)) {
            (Action::Message | Action::Request, Ok(to)) => {
                further_slots.push(jid::slot(to.bare_str()));
                self.explain_message((&party, &to), domain, question, &findings, io)
                    .map(|clause| exemption = clause)
            }
            (Action::Message | Action::Request, Err(_)) => return Administered::Unknown,
            _ => self.explain_topic(&party, domain, question, (&findings, &mut further_slots), io),
        };
        let verdict = match &decision {
            Ok(()) | Err(Denial::Rule(_) | Denial::Label(_)) => findings.verdict.get(),
            Err(_) => None,
        };
        let (verdict, denial) = (verdict.unwrap_or(Verdict::Ungoverned), decision.err());
        let clause =
            |is_meant: fn(&Denial) -> bool| denial.iter().filter(|it| is_meant(it)).map(Denial::clause).collect();
        let explanation = Explanation {
            // A label has its own field, by which older programs refuse too.
            permits: matches!(denial, None | Some(Denial::Label(_))),
            label_denial: clause(|denial| matches!(denial, Denial::Label(_))),
            denial: clause(|denial| !matches!(denial, Denial::Label(_) | Denial::Rule(_))),
            exemption,
            line: verdict.line(),
            action: verdict.action_for(question.action()).into(),
            exists: row.is_some(),
            domain: self.deciding_domain(&party, domain, question, verdict, io).to_owned(),
            owner_rule: findings.owner_rule.take(),
            further_slots: further_slots.into_iter().map(u32::from).collect(),
            identity: identity.clone(),
        };
        Administered::Rules(Box::new(RulesAnswer {
            explanation: Some(explanation),
            ..RulesAnswer::default()
        }))
    }

    /// Returns why a request needs no rule, as a clause that may be empty.
    fn explain_message(
        &self,
        (from, to): (&Party<'_, '_>, &Jid),
        domain: &str,
        question: &Question,
        findings: &Findings,
        io: &Io<'_>,
    ) -> Result<String, Denial> {
        let facts = self.explained_facts(findings, io);
        let catalogue = facts
            .config
            .catalogue_at(from.domain())
            .or_else(|| facts.config.catalogue_at(domain));
        let catalogue = catalogue.filter(|_| !question.label.is_empty());
        let label = catalogue.map(|catalogue| catalogue.label(catalogue.level(&question.label)));
        drop(may_write(
            &facts,
            from,
            (),
            &Target::Leaving(Some(to), label.as_slice()),
        )?);
        let has_block_list = self.engine.has_block_list(&to.to_bare(), io);
        let arriving = Target::Arriving {
            to: &Party::at(to, question.recipient.as_ref()).blocking(has_block_list),
            label: label.as_ref(),
            is_message: question.action() == Action::Message,
        };
        drop(may_write(&facts, from, (), &arriving)?);
        if question.action() == Action::Request {
            let to = Subject::at(to.as_str(), question.recipient.as_ref());
            let (verdict, exemption) = from.as_subject(|from| self.engine.explain_request(from, &to, io))?;
            findings.verdict.set(Some(verdict));
            return Ok(exemption);
        }
        Ok(String::new())
    }

    fn explain_topic(
        &mut self,
        party: &Party<'_, '_>,
        domain: &str,
        question: &Question,
        (findings, further_slots): (&Findings, &mut Vec<u16>),
        io: &Io<'_>,
    ) -> Result<(), Denial> {
        let (facts, action) = (self.explained_facts(findings, io), question.action());
        let service = facts.config.pubsub_service_of(domain);
        let service = service.unwrap_or_else(|| format!("pubsub.{domain}"));
        let topic = format!("{service}/{}", question.target);
        let name = Some(&*question.target).filter(|name| !name.contains(['+', '#']));
        let catalogue = facts.config.catalogue_at(domain);
        let named = catalogue.filter(|_| !question.label.is_empty());
        let given = named.map(|catalogue| catalogue.label(catalogue.level(&question.label)));
        let bounds = catalogue.map(|catalogue| catalogue.bounds(name));
        let label = given.clone().or_else(|| bounds.as_ref()?.label_for(None));
        if let Ok(service) = Jid::parse(&service) {
            drop(may_write(
                &facts,
                &party.blocking(false),
                (),
                &Target::Leaving(Some(&service), &[]),
            )?);
        }
        if action == Action::Subscribe {
            check_read(&facts, party, ReadCheck::Filter(&topic))?;
            check_read(&facts, party, ReadCheck::Label(label.as_ref()))?;
        } else {
            drop(may_write(
                &facts,
                party,
                (),
                &Target::Topic(action, &topic, given.as_ref()),
            )?);
            if let Some(bounds) = &bounds {
                drop(may_write(
                    &facts,
                    party,
                    (),
                    &Target::Copy(label.as_ref(), &bounds.clearance),
                )?);
            }
        }
        if name.is_none() {
            return Ok(());
        }
        let mut explained = Explained {
            party: *party,
            action,
            topic: &topic,
            label: given.as_ref(),
            further_slots: Vec::new(),
            condition: None,
        };
        let decision = self.services().explain(&mut explained, io);
        *further_slots = explained.further_slots;
        if let Some(condition) = explained.condition {
            let mut finding = findings.owner_rule.borrow_mut();
            let separator = if finding.is_empty() { "" } else { "; " };
            *finding = format!("{finding}{separator}{condition}");
        }
        decision
    }

    fn explained_facts<'a>(&'a self, findings: &'a Findings, io: &'a Io<'_>) -> Facts<'a> {
        let mut facts = self.engine.facts(io).noting(Some(self.engine.needs()));
        facts.findings = Some(findings);
        facts
    }

    /// The domain whose policy has the verdict. That about a message is its sender's, or else its recipient's.
    fn deciding_domain<'a>(
        &self,
        party: &Party<'a, '_>,
        domain: &'a str,
        question: &'a Question,
        verdict: Verdict,
        io: &Io<'_>,
    ) -> &'a str {
        match question.action() {
            Action::Message => {}
            Action::Request => return Subject::at(&question.target, None).domain(),
            _ => return domain,
        }
        let (facts, to) = (
            self.engine.facts(io),
            Subject::at(&question.target, question.recipient.as_ref()),
        );
        let own = facts.config.policies.rules_of(party.domain()).zip(facts.owners());
        let has_decided = own.is_some_and(|(rules, owners)| {
            party.as_subject(|from| rules.decide_message(&from.among(&owners), &to)) == verdict
        });
        if has_decided { party.domain() } else { to.domain() }
    }
}
