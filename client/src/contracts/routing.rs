//! Routing: which provider a request is for.

use heronry_xmpp::{jid::BareJid, xep::trust::Request};

use super::{Consent, Error, Proposal, keeper, requests as r};

/// A request that a party may make.
pub trait PartyRequest: Request + Sync {
    /// The domain of the provider that it is for; `None` if it names none.
    ///
    /// # Errors
    /// It is about something that is no id.
    fn domain(&self) -> Result<Option<String>, Error> {
        Ok(None)
    }
}

impl PartyRequest for r::GetKeys {}
impl PartyRequest for r::Apply {}
impl PartyRequest for r::GetIdentities {}
impl PartyRequest for r::GetTemplates {}
impl PartyRequest for r::GetContracts {}

macro_rules! about_an_id {
    ($($request:ident.$id:ident),*) => {
        $(impl PartyRequest for r::$request {
            fn domain(&self) -> Result<Option<String>, Error> {
                keeper(&self.$id).map(Some)
            }
        })*
    };
}

about_an_id!(GetIdentity.id, Obsolete.id, Compromised.id, Show.id, Verify.identity);
about_an_id!(GetContract.id, End.id, GetStatement.id);

impl PartyRequest for r::Sign {
    fn domain(&self) -> Result<Option<String>, Error> {
        keeper(&self.signature.unverified::<Consent>()?.contract).map(Some)
    }
}

impl PartyRequest for Proposal {
    /// That of the first thing that is written with its domain, or else of the first such party that grants.
    fn domain(&self) -> Result<Option<String>, Error> {
        let things = self.grants.iter().flat_map(|grant| &grant.things);
        let givers = self.grants.iter().filter_map(|grant| self.parties.get(&grant.by));
        let named = things.chain(givers).find(|name| name.contains('@'));
        Ok(named.and_then(|name| Some(BareJid::parse(name).ok()?.domain().to_owned())))
    }
}
