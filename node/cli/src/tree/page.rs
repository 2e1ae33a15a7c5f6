//! The page `docs/reference/commands.md`, which has the help of every command.

use clap::{Arg, Command};

use super::{below, command, heading_before, is_runnable};

const HEAD: &str = "\
<!-- Written by the program: `make docs` updates it, a test compares. -->

# Commands

This page has the `--help` of every command. [Command line](command-line.md) has their conventions and exit codes.
Every command takes these options:
";

fn markdown() -> String {
    let mut program = command();
    program.build();
    let common = Vec::from_iter(program.get_arguments().filter(|it| it.is_global_set()));
    let mut page = HEAD.to_owned() + &table(common.iter().copied());
    for (words, command) in below(&program) {
        let is_top = !words.contains(' ');
        page.extend(
            heading_before(command)
                .filter(|_| is_top)
                .map(|it| format!("\n## {it}\n")),
        );
        let about = command.get_long_about().or_else(|| command.get_about()).unwrap();
        let level = if is_top { "###" } else { "####" };
        page += &format!("\n{level} heronry {words}\n\n{}\n", escaped(&about.to_string()));
        let aliases = Vec::from_iter(command.get_all_aliases()).join("`, `");
        page.extend((!aliases.is_empty()).then(|| format!("\nAlso spelled `{aliases}`.\n")));
        if is_runnable(command) {
            page += &details(command, &common);
        }
    }
    page
}

/// The usage of a command, and its arguments without the common ones.
fn details(command: &Command, common: &[&Arg]) -> String {
    let block = |text: &str| format!("\n```text\n{text}\n```\n");
    let mut text = block(command.clone().render_usage().to_string().trim_start_matches("Usage: "));
    let options = command.get_arguments().filter(|it| !it.is_positional());
    let options =
        options.filter(|it| it.get_id() != "help" && common.iter().all(|other| other.get_id() != it.get_id()));
    text += &table(command.get_positionals().chain(options));
    text.extend(command.get_after_help().map(|more| block(&more.to_string())));
    text
}

fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    match String::from_iter(arguments.filter(|it| !it.is_hide_set()).map(row)) {
        rows if rows.is_empty() => rows,
        rows => format!("\n| argument | meaning |\n|---|---|\n{rows}"),
    }
}

fn row(argument: &Arg) -> String {
    let mut names = vec![format!("`{argument}`")];
    names.extend(argument.get_short().map(|short| format!("`-{short}`")));
    names.extend(
        argument
            .get_visible_aliases()
            .into_iter()
            .flatten()
            .map(|it| format!("`--{it}`")),
    );
    let mut help = argument
        .get_long_help()
        .or_else(|| argument.get_help())
        .unwrap()
        .to_string();
    if argument.get_action().takes_values() {
        let values = Vec::from_iter(
            argument
                .get_possible_values()
                .iter()
                .map(|value| match value.get_help() {
                    Some(help) => format!("`{}` ({help})", value.get_name()),
                    None => format!("`{}`", value.get_name()),
                }),
        );
        if !values.is_empty() && !argument.is_hide_possible_values_set() {
            help += &format!(" [values: {}]", values.join(", "));
        }
        let defaults = argument.get_default_values().iter().filter(|it| !it.is_empty());
        help.extend(defaults.map(|it| format!(" [default: `{}`]", it.to_string_lossy())));
    }
    help.extend(
        argument
            .get_env()
            .map(|it| format!(" [variable: `{}`]", it.to_string_lossy())),
    );
    let [names, help] = [names.join(", "), escaped(&help)].map(|cell| cell.replace('|', "\\|").replace('\n', " "));
    format!("| {names} | {help} |\n")
}

/// Help as Markdown, in which only its backticks have a meaning.
fn escaped(help: &str) -> String {
    let (mut text, mut is_code) = (String::new(), false);
    for c in help.chars() {
        is_code ^= c == '`';
        if !is_code && "\\*<[".contains(c) {
            text.push('\\');
        }
        text.push(c);
    }
    text
}

#[test]
fn the_page_is_up_to_date() {
    // `make docs` writes it.
    expect_test::expect_file!["../../../../docs/reference/commands.md"].assert_eq(&markdown());
}
