//! `heronry thing add`, `tag`, `import` and `claim`.

use std::{
    io::{self, IsTerminal as _, Read as _},
    path::PathBuf,
};

use clap::Args;
use heronry_node_admin::{
    account_file::Blanks,
    calls,
    things::{
        Claim, FILE_BYTES_MAX, NewThing, TagChange, TagValue, ThingAddress, ThingImport, ThingImportProgress,
        check_file_size, tag_map,
    },
};
use heronry_node_config::Config;
use heronry_xmpp::secret::SecretText;
use serde_json::json;

use super::label;
use crate::{
    Failure,
    client::{self, Connection},
    domain::confirm,
    import::open,
    note,
    output::{Form, counted, counted_as},
    printable, progress, say,
    user::password_in,
};

#[derive(Debug, Args)]
pub(crate) struct AddArgs {
    /// The thing's account, which is made if there is none
    address: String,
    /// The tags that claim it. '#NAME=1.2' is a number; V, LAT, LON and ALT always are [default: a random KEY]
    #[arg(value_name = "NAME=VALUE")]
    tags: Vec<String>,
    /// The password of a new account; others on this machine can see it in the list of processes
    #[arg(long, value_name = "P", conflicts_with = "password_file")]
    password: Option<SecretText>,
    /// A file whose first line is that password; without both, a new account logs in with a certificate or a token
    #[arg(long, value_name = "F")]
    password_file: Option<PathBuf>,
    /// The profile of an MQTT device that cannot be changed, such as tasmota; things.profiles lists them
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// Its name in the topics of that profile [default: that of its account]
    #[arg(long, value_name = "N", requires = "profile")]
    name: Option<String>,
    /// Claim it for this account at once
    #[arg(long, value_name = "JID")]
    owner: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct TagArgs {
    /// The thing's account
    address: String,
    /// The tags that change; NAME= deletes one
    #[arg(value_name = "NAME=VALUE", required = true)]
    tags: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// CSV with a header: jid, a column for each tag, and password, owner, profile and profile_name if wanted; - is standard input
    file: PathBuf,
    /// Print what the import would do, and change nothing
    #[arg(long, alias = "check")]
    dry_run: bool,
    /// Only add or change tags of registered things, claimed or not; their other tags and their labels stay
    #[arg(long)]
    merge: bool,
    /// Do not ask on a terminal before labels are replaced
    #[arg(long, short = 'y')]
    yes: bool,
    /// The code page of a file that is neither UTF-8 nor UTF-16, for example windows-1250
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// Whether blanks around a password that is not in quotes belong to it [default: such lines are refused]
    #[arg(long, value_enum)]
    blanks: Option<Blanks>,
}

#[derive(Debug, Args)]
pub(crate) struct ClaimArgs {
    /// The code of the label, such as 'iotdisco:KEY=7f3a9c1e55d2;SN=1042', or all tags as NAME=VALUE
    #[arg(value_name = "CODE", required = true)]
    code: Vec<String>,
    /// The account that gets the thing
    #[arg(long, visible_alias = "as", value_name = "JID")]
    owner: String,
    /// Let the searches of all clients find it
    #[arg(long)]
    public: bool,
    /// The thing's domain [default: that which the label names, or the owner's]
    #[arg(long)]
    domain: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn add(args: AddArgs, config: &Config) -> Result<(), Failure> {
    let given = args.password.map(|password| password.expose().to_owned());
    let password = args.password_file.as_deref().map(password_in).transpose()?.or(given);
    let has_password = password.is_some();
    let thing = NewThing {
        address: args.address,
        tags: tag_map(&label::tags(&args.tags)?),
        password,
        profile: args.profile,
        name: args.name,
        owner: args.owner,
    };
    let added = client::operate_for_long(config, calls::add_thing(&thing))?;
    let address = &added.address;
    match (added.account_created, has_password) {
        (false, true) => note(format!("{address} keeps its password: see `heronry user passwd`")),
        (true, false) => note(format!("{address} has no password: see `heronry user passwd`")),
        _ => {}
    }
    match (&added.owner, &added.label) {
        _ if args.json => say(json!(added)),
        (Some(owner), None) => say(format!("{address} belongs to {owner}, and keeps its tags")),
        (Some(owner), Some(_)) => say(format!("{address} is registered, and belongs to {owner}")),
        (None, Some(label)) => say(format!("{address} is registered; this code claims it:\n{label}")),
        (None, None) => say(format!("{address} is registered already, and keeps its tags")),
    }
    Ok(())
}

pub(super) fn tag(TagArgs { address, tags }: &TagArgs, form: Form, config: &Config) -> Result<(), Failure> {
    let (deleted, set): (Vec<_>, Vec<_>) = tags
        .iter()
        .cloned()
        .partition(|tag| tag.split_once('=').is_some_and(|(_, value)| value.is_empty()));
    let mut change = tag_map(&label::tags(&set)?);
    change.extend(
        deleted
            .iter()
            .map(|tag| (tag.trim_matches(['#', '=']).to_owned(), TagValue::Text(String::new()))),
    );
    let thing = ThingAddress {
        address: address.clone(),
    };
    client::operate_for_long(config, calls::tag_thing(&thing, &TagChange { tags: change }))?;
    form.print(
        json!({ "changed": address }),
        printable(&format!("{address} has these tags now")),
    );
    Ok(())
}

pub(super) fn claim(args: ClaimArgs, config: &Config) -> Result<(), Failure> {
    let (label, tags) = match &args.code[..] {
        [code] if code.trim_start().to_lowercase().starts_with("iotdisco") => (Some(code.clone()), None),
        tags => (None, Some(tag_map(&label::tags(tags)?))),
    };
    let claim = Claim {
        owner: args.owner.clone(),
        label,
        tags,
        public: args.public,
        domain: args.domain,
    };
    let thing = client::operate_for_long(config, calls::claim_thing(&claim))?;
    match args.json {
        true => say(json!(thing)),
        false => say(printable(&format!("{thing} belongs to {}", args.owner))),
    }
    Ok(())
}

pub(super) fn import(args: ImportArgs, form: Form, config: &Config) -> Result<(), Failure> {
    let (name, mut file) = (args.file.display(), Vec::new());
    let read = open(&args.file).and_then(|(reader, _)| reader.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut file));
    read.map_err(|error| Failure::usage(format!("{name} cannot be imported: {error}")))?;
    let mut how = ThingImport {
        check: true,
        merge: args.merge,
        encoding: args.encoding,
        blanks: args.blanks,
    };
    let connection = Connection::open(config, None)?;
    check_file_size(&file).map_err(Failure::refused)?;
    let (file, mut sums) = (file.into(), ThingImportProgress::default());
    if !(args.dry_run || args.merge || args.yes) && io::stdin().is_terminal() {
        connection.follow(calls::import_things(&how, &file), |event| sums = event)?;
        if sums.relabelled > 0 {
            confirm(&name.to_string(), &format!("{name} {}", relabelling(&sums)))?;
        }
    }
    how.check = args.dry_run;
    let bar = progress::bar(Some(1));
    let mut tenths = 0;
    let imported = connection.follow(calls::import_things(&how, &file), |event| {
        sums = event;
        bar.set_length(sums.things);
        bar.set_position(sums.registered + sums.kept);
        // Without a terminal there is no bar.
        let (done, all) = (sums.registered + sums.kept + sums.refused, sums.things);
        if bar.is_hidden() && sums.has_begun && done < all && done * 10 / all > tenths {
            tenths = done * 10 / all;
            note(format!("{done} of {all} things"));
        }
        for refusal in &sums.refusals {
            bar.suspend(|| {
                form.print(
                    json!(refusal),
                    printable(&format!("line {}: {}", refusal.line, refusal.reason)),
                );
            });
        }
    });
    bar.finish_and_clear();
    imported?;
    report(&sums, &how, form)
}

fn report(sums: &ThingImportProgress, how: &ThingImport, form: Form) -> Result<(), Failure> {
    let (registered, kept, refused, is_check) = (sums.registered, sums.kept, sums.refused, how.check);
    if let Some(line) = sums.guessed_encoding_at {
        note(format!(
            "line {line} is not UTF-8 and is read as Windows-1252; --encoding names another code page"
        ));
    }
    if refused > 0 && !sums.has_begun && !sums.is_forecast {
        let sentence = format!("{} cannot be used; nothing was imported", counted(refused, "line"));
        return Err(Failure::refused(sentence));
    }
    let tags = printable(&sums.tags.join(", "));
    let things = counted(sums.things, "thing");
    match tags.is_empty() {
        _ if form.json => say(json!(sums)),
        true => say(format!("{things} without tags")),
        false => say(format!("{things} with the tags {tags}")),
    }
    if is_check && !sums.is_forecast && sums.things > 0 {
        note("only the file was checked: below feature level 28, a dry run cannot tell what it would change");
    } else if !form.json {
        let (would, created) = (if is_check { " would be" } else { "" }, sums.accounts_created);
        say(match how.merge {
            true => format!("{registered}{would} tagged"),
            false => format!(
                "{registered}{would} registered, {kept} claimed already, {}{would} created",
                counted(created, "account")
            ),
        });
        let former = (registered + kept).saturating_sub(created);
        if former > 0 && !how.merge {
            let accounts = counted_as(
                former,
                "account exists, and keeps its password",
                "accounts exist, and keep their passwords",
            );
            note(format!(
                "{accounts}; claimed things keep their tags unless you add --merge"
            ));
        }
        if sums.claimed > 0 {
            say(format!("{}{would} given to their owners", sums.claimed));
        }
    }
    if sums.relabelled > 0 {
        note(format!("warning: the file {}", relabelling(sums)));
    }
    let lines = counted_as(refused, "line was", "lines were");
    match refused {
        0 => Ok(()),
        _ if is_check => Err(Failure::refused(format!(
            "{lines} refused; an import would take the others"
        ))),
        _ => Err(Failure::refused(format!("{lines} refused; the others are there"))),
    }
}

/// What a file does to labels that may be printed.
fn relabelling(sums: &ThingImportProgress) -> String {
    let things = counted(sums.relabelled, "unclaimed thing");
    format!("replaces the label and all tags of {things}, so the former label stops working")
}
