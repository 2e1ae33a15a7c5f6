//! `heronry console`.

use heronry_node_admin::LINK_LIFETIME;
use heronry_node_config::Config;
use heronry_proto::admin::ConsoleLinkRequest;
use serde_json::json;

use super::{
    Failure,
    client::{self, Client},
    note,
    output::Form,
};

pub(super) fn run(form: Form, config: &Config) -> Result<(), Failure> {
    let link = link(config)?;
    form.print(json!({ "link": link }), &link);
    let minutes = LINK_LIFETIME.as_secs() / 60;
    note(format_args!("this link logs in once, within {minutes} minutes"));
    Ok(())
}

/// A link that logs in to the console once, with the rights of this command.
pub(super) fn link(config: &Config) -> Result<String, Failure> {
    let link = client::call(config, Client::console_link, ConsoleLinkRequest {})?;
    let of_node = Some(link.origin).filter(|origin| !origin.is_empty());
    let asked = || format!("{}://{}", config.admin.scheme(), config.admin_address());
    Ok(config.admin.origin().or(of_node).unwrap_or_else(asked) + &link.path)
}
