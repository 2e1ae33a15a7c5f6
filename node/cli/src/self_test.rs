//! `heronry self-test`: a temporary account logs in as a device does, and sends itself a message.

use std::net::SocketAddr;

use clap::Args;
use heronry_node_admin::self_test::SelfTest;
use heronry_node_config::Config;
use heronry_proto::admin::StatusRequest;

use super::{Failure, client, say};

/// The port of STARTTLS where the configuration has none (RFC 6120 §3.2.2).
const C2S_PORT: u16 = 5222;

#[derive(Debug, Args)]
pub(super) struct SelfTestArgs {
    /// Where devices connect with STARTTLS [default: `edge.c2s`]
    #[arg(long, value_name = "IP:PORT")]
    server: Option<SocketAddr>,
}

pub(super) fn run(args: &SelfTestArgs, config: &Config) -> Result<(), Failure> {
    let server = args.server.unwrap_or_else(|| c2s_address(config));
    let outcome = client::ask(config, async |admin| {
        let domains = admin.status(StatusRequest {}).await?.into_inner().domains;
        let test = SelfTest::new(domains.first().map_or("", String::as_str))?;
        admin.user_add(test.adding()).await?;
        let outcome = test.run(server).await;
        admin.user_delete(test.deleting()).await?;
        Ok(outcome)
    })?;
    let times = outcome.map_err(|sentence| Failure::new(1, sentence))?;
    say(format_args!("logged in at {server} in {:.1?}", times.login));
    say(format_args!("a message was delivered in {:.1?}", times.message));
    Ok(())
}

/// Where a command reaches the configuration's broker with STARTTLS.
pub(super) fn c2s_address(config: &Config) -> SocketAddr {
    match config.edge.c2s.first() {
        Some(c2s) if !c2s.ip().is_unspecified() => *c2s,
        c2s => (config.admin_address().ip(), c2s.map_or(C2S_PORT, SocketAddr::port)).into(),
    }
}
