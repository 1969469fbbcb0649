//! Generates docs/reference/cli.md from the help text, and checks that the committed page is current.

use std::collections::BTreeMap;

use clap::{Arg, CommandFactory as _};

use super::Cli;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/cli.md");
const REGENERATE: &str = "UPDATE=1 cargo test -p coterie-cli --lib reference";

/// For each row of a table of arguments, the first command that has it.
type FirstUses = BTreeMap<String, String>;

fn page() -> String {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let commands: Vec<_> = root.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    let mut index = String::from("| command | purpose |\n|---|---|");
    for command in &commands {
        let (name, about) = (command.get_name(), command.get_about().expect("every command has help"));
        index += &format!("\n| [`{name}`](#coterie-{name}) | {} |", sentence(about));
    }
    let mut blocks = vec![
        "# Command line reference".to_owned(),
        format!("<!-- Generated from the help text in cli/src. Do not edit. To regenerate: {REGENERATE} -->"),
        "This page has the text of `coterie COMMAND --help`. An option that several commands share is described under\n\
         the first of them. For guides, see [The command line](../guides/command-line.md) and\n\
         [Run a command in one place](../guides/run-in-one-place.md)."
            .to_owned(),
        index,
    ];
    blocks.extend(section(&root, None, &mut FirstUses::new()));
    blocks.join("\n\n") + "\n"
}

/// Returns the Markdown blocks of a command and its subcommands. A global option is listed where it is declared.
fn section(command: &clap::Command, parent: Option<&clap::Command>, first_uses: &mut FirstUses) -> Vec<String> {
    let name = command.get_bin_name().unwrap_or(command.get_name());
    let about = command.get_long_about().or(command.get_about()).expect("every command has help");
    let usage = command.clone().render_usage().to_string();
    let mut blocks =
        vec![format!("## {name}"), sentence(about), format!("```text\n{}\n```", usage.trim_start_matches("Usage: "))];
    let is_inherited = |arg: &Arg| {
        let in_parent = parent.is_some_and(|parent| parent.get_arguments().any(|own| own.get_id() == arg.get_id()));
        in_parent && (arg.is_global_set() || arg.get_id() == "help")
    };
    let is_listed = |arg: &&Arg| !arg.is_hide_set() && !is_inherited(arg);
    let rows = rows(name, command.get_arguments().filter(is_listed), first_uses);
    if !rows.is_empty() {
        blocks.push(format!("| argument | description |\n|---|---|\n{}", rows.join("\n")));
    }
    blocks.extend(command.get_after_long_help().map(|text| format!("```text\n{text}\n```")));
    let subcommands = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
    blocks.extend(subcommands.flat_map(|subcommand| section(subcommand, Some(command), first_uses)));
    blocks
}

/// Returns the rows of a command's arguments. The options that an earlier command describes share a row that links to it.
fn rows<'a>(command: &str, args: impl Iterator<Item = &'a Arg>, first_uses: &mut FirstUses) -> Vec<String> {
    let (mut rows, mut repeated) = (Vec::new(), BTreeMap::<String, Vec<String>>::new());
    for arg in args {
        let first = first_uses.entry(row(arg)).or_insert_with(|| command.to_owned()).clone();
        match arg.get_long() {
            Some(long) if first != command => repeated.entry(first).or_default().push(format!("`--{long}`")),
            _ => rows.push(row(arg)),
        }
    }

    for (first, options) in repeated {
        rows.push(format!("| {} | As for [`{first}`](#{}). |", options.join(", "), first.replace(' ', "-")));
    }
    rows
}

fn row(arg: &Arg) -> String {
    let name = arg.get_short().map_or_else(|| format!("`{arg}`"), |short| format!("`-{short}`, `{arg}`"));
    let mut text = sentence(arg.get_help().expect("every argument has help"));
    if arg.get_action().takes_values() {
        let values: Vec<_> = arg.get_possible_values().iter().map(|value| format!("`{}`", value.get_name())).collect();
        if !values.is_empty() {
            text += &format!(" One of {}.", values.join(", "));
        }
        if let Some(default) = arg.get_default_values().first().filter(|default| !default.is_empty()) {
            text += &format!(" Default: `{}`.", default.display());
        }
    }
    if let Some(variable) = arg.get_env() {
        text += &format!(" Environment: `{}`.", variable.display());
    }
    format!("| {name} | {text} |")
}

/// Restores the final period, which clap removes from short help.
fn sentence(help: impl ToString) -> String {
    format!("{}.", help.to_string().trim_end_matches('.'))
}

#[test]
fn the_reference_page_matches_the_help_text() {
    let page = page();
    if std::env::var_os("UPDATE").is_some_and(|value| value == "1") {
        std::fs::write(PAGE, &page).expect("write the page");
    }
    let committed = std::fs::read_to_string(PAGE).expect("read the page");
    assert!(committed == page, "docs/reference/cli.md is stale: {REGENERATE}");
}
