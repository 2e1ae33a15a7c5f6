//! The messages of every mechanism, on both sides.

use bolero::check;
use heronry_broker::testkit::Seed;
use heronry_xmpp::sasl::{
    BindingType, CertifiedName, ChannelBindings, ClientBinding, ClientExchange, Condition, Credentials, Mechanism,
    Password, ScramHash, ScramKeys, Secret, ServerExchange, ServerStep, UnknownUsers,
};

/// Messages of a client to whichever mechanism: nobody gets in who has not been asked for a proof.
#[test]
fn fuzz_sasl_server() {
    let keys = ScramKeys::derive(ScramHash::Sha256, &Password::new("wherefore").unwrap(), b"salt", 4096).unwrap();
    let unknown = UnknownUsers::new(b"secret", &[4096]);
    let mechanisms: Vec<_> = Mechanism::ALL.into_iter().chain(Mechanism::TOKENS).collect();
    let messages = check!().with_type::<(u8, bool, [Vec<u8>; 3])>();
    messages.with_iterations(2000).for_each(|(mechanism, known, messages)| {
        let mechanism = mechanisms[usize::from(*mechanism) % mechanisms.len()];
        let certified = CertifiedName::Host("juliet.example.org".into());
        let bindings = ChannelBindings::none()
            .with_exporter([7; 32])
            .with_client(vec![certified]);
        let mut exchange = ServerExchange::new(mechanism, "example.org", bindings);
        let mut random = Seed::new(1);
        let mut messages = messages.iter();
        let Some(first) = messages.next() else { return };
        let mut step = exchange.receive(first, &mut random);
        loop {
            step = match step {
                ServerStep::Challenge(challenge) => {
                    assert!(!challenge.is_empty());
                    let Some(message) = messages.next() else { return };
                    exchange.receive(message, &mut random)
                }
                ServerStep::AskCredentials(asked) => {
                    assert_eq!(asked.account.domain(), "example.org");
                    let credentials = match known {
                        true => Credentials::Keys {
                            keys: keys.clone(),
                            version: 1,
                            hashes: Box::new([ScramHash::Sha256]),
                        },
                        false => Credentials::UnknownUser,
                    };
                    exchange.credentials(credentials, &unknown)
                }
                // It costs a thread milliseconds, and reads nothing.
                ServerStep::VerifyPassword(_) => return,
                ServerStep::VerifyToken { proof, .. } => {
                    assert_eq!(proof.verify("a token that nobody has"), None);
                    exchange.token_verified(Err(Condition::NotAuthorized))
                }
                ServerStep::VerifyOutside(_) => exchange.outside_verified(Err(Condition::NotAuthorized)),
                ServerStep::Success { account, .. } => {
                    let named = mechanism == Mechanism::External && account.as_str() == "juliet@example.org" && *known;
                    return assert!(named, "{mechanism:?}: {account} is let in");
                }
                ServerStep::Failure(_) => return,
            };
        }
    });
}

/// Messages of a server that does not know the password: no client believes it.
#[test]
fn fuzz_sasl_client() {
    let secret = Secret::new(Password::new("wherefore").unwrap());
    let messages = check!().with_type::<(bool, [Vec<u8>; 3])>();
    messages
        .with_iterations(2000)
        .for_each(|(plus, [challenge, last, success])| {
            let hash = ScramHash::Sha256;
            let binding = match plus {
                true => ClientBinding::Bound(BindingType::TlsExporter, &[7; 32]),
                false => ClientBinding::Unsupported,
            };
            let mechanism = Mechanism::Scram { plus: *plus, hash };
            let exchange = ClientExchange::start(mechanism, "juliet", secret.clone(), binding, &mut Seed::new(1));
            let (mut exchange, _) = exchange.unwrap();
            if exchange.challenge(challenge).is_ok() {
                assert!(exchange.challenge(last).is_err());
            }
            assert!(exchange.success(Some(success)).is_err());
        });
}
