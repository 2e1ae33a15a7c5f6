//! `heronry trust template`.

use std::path::PathBuf;

use clap::Subcommand;
use heronry_xmpp::xep::trust::{
    Template,
    requests::{DeleteTemplate, GetTemplates},
};
use serde_json::Value;

use super::{Failure, Provider, all, table};
use crate::party::files;

#[derive(Debug, Subcommand)]
pub(super) enum TemplateCommand {
    /// Store a template, in place of the one of the same name
    Put {
        /// JSON with name, parameters and terms; - is the standard input
        file: PathBuf,
    },
    /// Print the templates; --json has their terms
    List,
    /// Delete a template; contracts that were made from it stay
    Delete {
        /// Its name
        name: String,
    },
}

pub(super) fn run(command: TemplateCommand, provider: &Provider<'_>) -> Result<(), Failure> {
    match command {
        TemplateCommand::Put { file } => {
            let template = provider.ask(&files::json::<Template>(&file, &files::text(&file)?)?)?;
            provider.print(&template, |it| format!("the template {} is stored", it.name));
        }
        TemplateCommand::List => {
            let page = |after| provider.ask(&GetTemplates { after });
            let templates = all(|after| page(after).map(|page| (page.templates, page.next)))?;
            provider.print(&templates, |all| {
                table("template parameters title", all.iter().map(row))
            });
        }
        TemplateCommand::Delete { name } => {
            let template = provider.ask(&DeleteTemplate { name })?;
            provider.print(&template, |it| format!("the template {} is deleted", it.name));
        }
    }
    Ok(())
}

fn row(template: &Template) -> [String; 3] {
    let parameters = template.parameters.iter().map(|(name, default)| match default {
        Value::Null => name.clone(),
        default => format!("{name}={default}"),
    });
    let title = template.terms.get("title").and_then(Value::as_str).unwrap_or_default();
    [
        template.name.clone(),
        Vec::from_iter(parameters).join(" "),
        title.to_owned(),
    ]
}
