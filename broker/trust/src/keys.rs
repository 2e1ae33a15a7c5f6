//! Signing keys of a provider. Only the newest has its private part, which is encrypted; all stay known by their time.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};

use super::Result;
use super::evaluation::{Asker, Evaluation, Kind, Record};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::trust::requests::{GetKeys, RotateKey};
use heronry_xmpp::xep::trust::{Document, Jws, KeyPair, KeySet, ProviderKey, jose};

/// Keys of one provider. They fit into one stanza.
const KEYS_MAX: usize = 400;

#[derive(Default, Serialize, Deserialize)]
struct KeysRow {
    /// The newest first.
    keys: Vec<ProviderKey>,
    /// Its private part, [sealed](jose::seal), in base64.
    sealed: String,
}

impl Record for KeysRow {
    const KIND: Kind = Kind::Keys;

    fn name(&self) -> String {
        String::new()
    }
}

pub(super) fn get(cx: &mut Evaluation<'_>, _: &Asker, GetKeys { at }: GetKeys) -> Result<KeySet> {
    let (mut keys, _) = current(cx)?;
    keys.retain(|key| at.is_none_or(|at| key.from <= at && key.until.is_none_or(|until| at <= until)));
    Ok(KeySet { keys })
}

pub(super) fn rotate(cx: &mut Evaluation<'_>, asker: &Asker, _: RotateKey) -> Result<KeySet> {
    asker.must_be_operator()?;
    let row: KeysRow = cx.get("")?.unwrap_or_default();
    let (keys, _) = renew(cx, row.keys)?;
    Ok(KeySet { keys })
}

/// Signs a document in the provider's name.
pub(super) fn attest(cx: &mut Evaluation<'_>, document: &impl Document) -> Result<Jws> {
    Ok(current(cx)?.1.sign(document)?)
}

/// The public keys, and the key that signs. A new one is made if there is none that this node's secret opens.
fn current(cx: &mut Evaluation<'_>) -> Result<(Vec<ProviderKey>, KeyPair)> {
    let KeysRow { keys, sealed } = cx.get("")?.unwrap_or_default();
    if let Some(pair) = jose::unseal(&secret(cx)?, &BASE64.decode(sealed).unwrap_or_default()) {
        return Ok((keys, pair));
    }
    if !keys.is_empty() {
        tracing::warn!(
            provider = %cx.provider,
            "the signing key was encrypted with another secret, so a new one is made; what the old one has signed stays valid"
        );
    }
    renew(cx, keys)
}

fn renew(cx: &mut Evaluation<'_>, mut keys: Vec<ProviderKey>) -> Result<(Vec<ProviderKey>, KeyPair)> {
    if keys.len() >= KEYS_MAX {
        return Err(StanzaError::resource_constraint().with_text(format!("a provider has {KEYS_MAX} keys at most")));
    }
    let der = KeyPair::generate(cx.random);
    let pair = KeyPair::from_pkcs8(&der)?;
    if let Some(former) = keys.first_mut() {
        former.until = Some(cx.now);
    }
    let key = pair.public();
    let key = ProviderKey {
        kid: key.thumbprint(),
        alg: key.algorithm().to_owned(),
        use_: "sig".to_owned(),
        from: cx.now,
        until: None,
        key,
    };
    keys.insert(0, key);
    let sealed = BASE64.encode(jose::seal(&secret(cx)?, der, cx.random));
    let row = KeysRow { keys, sealed };
    cx.put(&row)?;
    Ok((row.keys, pair))
}

/// A node that has just started does not know the cluster's secret yet.
fn secret(cx: &Evaluation<'_>) -> Result<[u8; 32]> {
    let secret = cx.settings.secret.key_for("trust provider");
    secret.ok_or_else(StanzaError::resource_constraint)
}
