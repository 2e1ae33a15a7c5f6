//! Logins of `heronry party`: as whom, where, and whose certificate is trusted.

use std::{
    fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use heronry_client::{
    Client, ConnectError, Event, Options, Password, Server, Tls, Trust,
    contracts::{Error, Party, PartyRequest},
    jid::{BareJid, account_of},
    things::Owner,
};
use heronry_node_tls as tls;
use heronry_xmpp::secret::SecretText;

use crate::{ConfigurationArgs, Failure, failure, printable, self_test::c2s_address, user};

/// Longer than a broker waits for another, so that its refusal is heard.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Debug, Args)]
#[command(next_help_heading = "Login")]
pub(super) struct LoginArgs {
    /// The account, for example ann@bikes.example; a name alone is in the configuration's first domain
    #[arg(long = "as", value_name = "JID", global = true)]
    account: Option<String>,
    /// Its password; others on this machine can see it in the list of processes
    #[arg(long, value_name = "P", global = true, conflicts_with = "password_file")]
    password: Option<SecretText>,
    /// A file whose first line is the password; without it and without --password, it is asked for or read from standard input
    #[arg(long, value_name = "F", global = true)]
    password_file: Option<PathBuf>,
    /// Where its broker takes clients with STARTTLS [default: `edge.c2s` for a domain of the configuration, else what DNS says]
    #[arg(long, value_name = "HOST:PORT", global = true)]
    server: Option<Server>,
    /// A PEM file with the broker's certificate or its authority [default: the configuration's for its domains, else those that browsers trust]
    #[arg(long, value_name = "FILE", global = true)]
    ca: Option<PathBuf>,
}

/// What a command needs to log in. Nothing is read or asked for before it does.
pub(super) struct Login<'a> {
    args: LoginArgs,
    flags: &'a ConfigurationArgs,
}

impl<'a> Login<'a> {
    pub(super) const fn new(args: LoginArgs, flags: &'a ConfigurationArgs) -> Self {
        Self { args, flags }
    }

    /// The answer of the provider that a request is for.
    pub(super) fn ask<R: PartyRequest>(&self, request: &R) -> Result<R::Answer, Failure> {
        request.domain()?;
        self.party(async |party| party.ask(request).await)
    }

    /// Does work with providers in one session.
    pub(super) fn party<T>(&self, work: impl AsyncFnOnce(&Party) -> Result<T, Error>) -> Result<T, Failure> {
        self.session(async |owner| Ok(work(&owner.client().party()).await?))
    }

    /// Does work in one session. It sends no presence, so the account's stored messages wait for its other clients.
    pub(super) fn session<T>(&self, work: impl AsyncFnOnce(&Owner) -> Result<T, Failure>) -> Result<T, Failure> {
        let (account, options) = self.options()?;
        let refused = |error: ConnectError| {
            let (code, advice) = match error {
                ConnectError::NotAuthenticated(_) => (failure::TOKEN, ""),
                ConnectError::Untrusted(_) => (failure::CERTIFICATE, "; --ca names a file with it or its authority"),
                _ => (failure::UNREACHABLE, "; --server says where its broker is"),
            };
            Failure::new(code, printable(&format!("{account} cannot log in: {error}{advice}")))
        };
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| Failure::new(1, format!("no runtime: {error}")))?;
        // The session has its own thread, so it stays alive while this one waits for the user.
        runtime.block_on(async {
            let (client, mut events) = Client::connect(options).await.map_err(refused)?;
            let owner = Owner::attach(client).map_err(refused)?;
            let receiver = owner.clone();
            tokio::spawn(async move {
                while let Some(event) = events.next().await {
                    if let Event::Message(message) = event {
                        receiver.receive(&message);
                    }
                }
            });
            let outcome = work(&owner).await;
            owner.client().close().await;
            outcome
        })
    }

    fn options(&self) -> Result<(BareJid, Options), Failure> {
        let (args, config) = (&self.args, self.flags.load()?.config);
        let name = args.account.as_deref();
        let name = name.ok_or_else(|| Failure::usage("say who you are, for example: --as ann@bikes.example"))?;
        let account = account_of(name, config.domains.first().map_or("", String::as_str))
            .map_err(|error| Failure::usage(format!("{name:?} is no account: {error}")))?;
        let is_local = config.domains.iter().any(|domain| domain == account.domain());
        let local = is_local.then(|| Server::Address(c2s_address(&config)));
        let own_certificate = Some(tls::first_certificate(&config)).filter(|file| is_local && file.is_file());
        let trust = match args.ca.as_deref().or(own_certificate.as_deref()) {
            Some(file) => trust_in(file)?,
            None => Trust::web_pki(),
        };
        let options = Options::new(account.clone(), self.password(&account)?)
            .server(args.server.clone().or(local).unwrap_or(Server::Service))
            .tls(Tls::Any(trust))
            .stream_management(false)
            .tokens(false)
            .request_timeout(ANSWER_TIMEOUT);
        Ok((account, options))
    }

    fn password(&self, account: &BareJid) -> Result<Password, Failure> {
        let text = match (&self.args.password, &self.args.password_file) {
            (Some(password), _) => password.expose().to_owned(),
            (None, Some(file)) => user::password_in(file)?,
            _ if io::stdin().is_terminal() => rpassword::prompt_password(format!("Password of {account}: "))
                .map_err(|error| Failure::usage(format!("the password cannot be read from the terminal: {error}")))?,
            _ => user::password_of_input()?,
        };
        let unusable = |error| Failure::usage(format!("{error}: give the password of {account} by --password-file"));
        Password::new(&text).map_err(unusable)
    }
}

fn trust_in(file: &Path) -> Result<Trust, Failure> {
    let trust = fs::read(file).and_then(|pem| Trust::certificates(&pem).map_err(io::Error::other));
    trust.map_err(|error| {
        Failure::new(
            failure::CERTIFICATE,
            format!("{} cannot be used: {error}", file.display()),
        )
    })
}
