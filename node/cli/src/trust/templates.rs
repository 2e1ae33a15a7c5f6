//! `heronry trust template`.

use std::path::PathBuf;

use clap::Subcommand;
use heronry_xmpp::xep::trust::{
    Template,
    requests::{DeleteTemplate, GetTemplates},
};
use serde_json::Value;

use super::{Failure, Provider, all, table};
use crate::{
    output::{Form, Preview},
    party::files,
};

#[derive(Debug, Subcommand)]
pub(super) enum TemplateCommand {
    /// Store a template, in place of the one of the same name
    #[command(alias = "put")]
    Add {
        /// JSON with name, parameters and terms; - is the standard input
        file: PathBuf,
    },
    /// Print the templates; --json has their terms
    List,
    /// Remove a template; contracts that were made from it stay
    #[command(alias = "delete")]
    Remove {
        /// Its name
        name: String,
        #[command(flatten)]
        preview: Preview,
    },
}

pub(super) fn run(command: TemplateCommand, provider: &Provider<'_>) -> Result<(), Failure> {
    match command {
        TemplateCommand::Add { file } => {
            let template = provider.ask(&files::json::<Template>(&file, &files::text(&file)?)?)?;
            provider.print(&template, |it| format!("the template {} is stored", it.name));
        }
        TemplateCommand::List => {
            provider.print(&templates(provider)?, |all| {
                table("template parameters title", all.iter().map(row))
            });
        }
        TemplateCommand::Remove { name, preview } if preview.dry_run => {
            if templates(provider)?.iter().all(|it| it.name != name) {
                return Err(Failure::refused(format!("there is no template {name:?}")));
            }
            Form { json: provider.json }.would(format_args!("remove the template {name}"));
        }
        TemplateCommand::Remove { name, .. } => {
            let template = provider.ask(&DeleteTemplate { name })?;
            provider.print(&template, |it| format!("the template {} is deleted", it.name));
        }
    }
    Ok(())
}

fn templates(provider: &Provider<'_>) -> Result<Vec<Template>, Failure> {
    all(|after| {
        provider
            .ask(&GetTemplates { after })
            .map(|page| (page.templates, page.next))
    })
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
