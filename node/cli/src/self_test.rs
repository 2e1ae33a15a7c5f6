//! `heronry self-test`: a temporary account logs in as a device does, and sends itself a message.

use std::{collections::BTreeMap, net::SocketAddr};

use clap::Args;
use heronry_node_admin::self_test::{NO_LISTENER, Protocol, SelfTest, listeners};
use heronry_node_config::Config;
use heronry_proto::admin::{ConfigurationRequest, StatusRequest};
use serde_json::json;

use super::{Failure, client, output::Form, say};

/// The port of STARTTLS where the configuration has none (RFC 6120 §3.2.2).
const C2S_PORT: u16 = 5222;

#[derive(Debug, Args)]
pub(super) struct SelfTestArgs {
    /// Where devices connect; another protocol than xmpp has its own listener [default: `edge.c2s`]
    #[arg(long, value_name = "IP:PORT")]
    server: Option<SocketAddr>,
    /// How they connect [default: the first of these that has a listener; with --server, xmpp]
    #[arg(long, value_enum)]
    protocol: Option<Protocol>,
    #[command(flatten)]
    form: Form,
}

pub(super) fn run(args: &SelfTestArgs, config: &Config) -> Result<(), Failure> {
    // A key that may not read the configuration can still test.
    let keys = client::ask(config, async |admin| {
        let reply = admin.configuration(ConfigurationRequest {}).await;
        Ok(reply.map(|reply| reply.into_inner().keys).unwrap_or_default())
    })?;
    let config = &with_listeners_of_broker(config, &keys);
    let listener = listeners(config).find(|(protocol, _)| args.protocol.is_none_or(|chosen| chosen == *protocol));
    let (protocol, server) = match (args.server, listener, args.protocol) {
        (Some(server), _, chosen) => (chosen.unwrap_or(Protocol::Xmpp), server),
        (None, Some((protocol, listener)), _) => (protocol, reached(config, listener)),
        (None, None, None) => (Protocol::Xmpp, c2s_address(config)),
        (None, None, Some(_)) => return Err(Failure::usage("the configuration has no such listener: add --server")),
    };
    let outcome = client::ask(config, async |admin| {
        let domains = admin.status(StatusRequest {}).await?.into_inner().domains;
        let test = SelfTest::new(domains.first().map_or("", String::as_str))?;
        admin.user_add(test.adding()).await?;
        let outcome = test.run(protocol, server).await;
        admin.user_delete(test.deleting()).await?;
        Ok(outcome)
    })?;
    let times = outcome.map_err(|sentence| match args.server.is_none() && listener.is_none() {
        true => Failure::new(1, format!("{NO_LISTENER}, and {sentence}")),
        false => Failure::new(1, sentence),
    })?;
    if args.form.json {
        let [login, message] = [times.login, times.message].map(|time| time.as_secs_f64());
        say(json!({ "server": server, "login_seconds": login, "message_seconds": message }));
        return Ok(());
    }
    say(format_args!("logged in at {server} in {:.1?}", times.login));
    say(format_args!("a message was delivered in {:.1?}", times.message));
    Ok(())
}

/// A broker that has closed `edge.c2s` says which listeners it has instead, for those that the command is not told.
fn with_listeners_of_broker(config: &Config, keys: &BTreeMap<String, String>) -> Config {
    let at_broker = |key: &str| serde_json::from_str::<Vec<SocketAddr>>(keys.get(key)?).ok();
    let (mut config, usual) = (config.clone(), Config::default());
    if at_broker("edge.c2s").is_none_or(|addresses| !addresses.is_empty()) {
        return config;
    }
    let (edge, mqtt) = (&mut config.edge, &mut config.gateway.mqtt);
    for (key, own, usual) in [
        ("edge.c2s", &mut edge.c2s, &usual.edge.c2s),
        ("edge.c2s_tls", &mut edge.c2s_tls, &usual.edge.c2s_tls),
        ("gateway.mqtt.listen", &mut mqtt.listen, &usual.gateway.mqtt.listen),
        (
            "gateway.mqtt.listen_tls",
            &mut mqtt.listen_tls,
            &usual.gateway.mqtt.listen_tls,
        ),
    ] {
        if let Some(addresses) = at_broker(key).filter(|_| own == usual) {
            *own = addresses;
        }
    }
    config
}

/// Where a command reaches the configuration's broker with STARTTLS.
pub(super) fn c2s_address(config: &Config) -> SocketAddr {
    let usual = (config.admin_address().ip(), C2S_PORT).into();
    config
        .edge
        .c2s
        .first()
        .map_or(usual, |listener| reached(config, *listener))
}

fn reached(config: &Config, mut listener: SocketAddr) -> SocketAddr {
    if listener.ip().is_unspecified() {
        listener.set_ip(config.admin_address().ip());
    }
    listener
}
