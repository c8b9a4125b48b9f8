//! Renders the help of every command as Markdown, and checks that the manual's page matches it.
//!
//! `UPDATE_DOCS=1` rewrites the page instead.

use std::path::Path;
use std::{env, fs};

use clap::{Arg, Command, CommandFactory};
use rdbctl::Cli;

/// The page, relative to the root of the repository.
const PAGE: &str = "docs/reference/rdbctl.md";

const UPDATE_COMMAND: &str = "UPDATE_DOCS=1 cargo xtask test rdbctl_reference";

#[test]
fn the_rdbctl_reference_matches_the_help() {
    // Tests run in the folder of their package.
    let path = Path::new("../..").join(PAGE);
    let expected = render_page();
    if env::var_os("UPDATE_DOCS").is_some() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, &expected).unwrap();
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|page| page == expected);
    assert!(is_current, "{PAGE} is missing or out of date; run `{UPDATE_COMMAND}`");
}

fn render_page() -> String {
    let mut root = Cli::command();
    // Building gives each subcommand its full name, and each argument its final form.
    root.build();
    let mut blocks = render_command(&root, 1);
    blocks.insert(1, format!("<!-- Generated from --help by `{UPDATE_COMMAND}`. -->"));
    blocks.join("\n\n") + "\n"
}

/// Returns the Markdown blocks of a command and of its subcommands. `level` is the level of the
/// command's heading, which is 1 for `rdbctl` itself.
fn render_command(command: &Command, level: usize) -> Vec<String> {
    let is_root = level == 1;
    let name = command.get_bin_name().unwrap_or(command.get_name());
    let about = command.get_about().unwrap_or_else(|| panic!("`{name}` has no description"));
    let aliases = command.get_visible_aliases().map(|alias| format!(" Alias: `{alias}`."));
    let mut blocks = vec![
        format!("{} {name}", "#".repeat(level)),
        format!("{about}.{}", aliases.collect::<String>()),
    ];

    // Paragraphs with indented lines, such as examples, are preformatted. The others are prose.
    let texts = command.get_before_help().into_iter().chain(command.get_after_help());
    let help = Vec::from_iter(texts.map(ToString::to_string)).join("\n\n");
    let (examples, notes): (Vec<&str>, Vec<&str>) =
        help.split_terminator("\n\n").partition(|paragraph| paragraph.contains("\n  "));
    let usage = command.clone().render_usage().to_string();
    let preformatted = [vec![usage.as_str()], examples].concat().join("\n\n");
    blocks.push(format!("```text\n{preformatted}\n```"));

    let mut args: Vec<&Arg> = command
        .get_arguments()
        .filter(|arg| !matches!(arg.get_id().as_str(), "help" | "version"))
        .filter(|arg| !arg.is_hide_set() && (is_root || !arg.is_global_set()))
        .collect();
    args.sort_by_key(|arg| !arg.is_positional());
    if is_root {
        blocks.push("These options apply to every command:".to_owned());
    }
    if !args.is_empty() {
        blocks.push(args.into_iter().map(render_arg).collect::<Vec<_>>().join("\n"));
    }
    blocks.extend(notes.into_iter().map(str::to_owned));

    for subcommand in command.get_subcommands() {
        if subcommand.get_name() != "help" && !subcommand.is_hide_set() {
            blocks.extend(render_command(subcommand, level + 1));
        }
    }
    blocks
}

/// Returns the list item of an argument, with a nested item for each of its possible values.
fn render_arg(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
    let help = arg.get_help().unwrap_or_else(|| panic!("`{arg}` has no help text"));
    let mut item = format!("- `{short}{arg}`: {help}.");
    // A flag without a value has the implicit default `false`.
    if arg.get_action().takes_values() && !arg.is_hide_default_value_set() {
        for default in arg.get_default_values() {
            item += &format!(" Default: `{}`.", default.to_string_lossy());
        }
    }
    if let Some(variable) = arg.get_env() {
        item += &format!(" Environment: `{}`.", variable.to_string_lossy());
    }
    for value in arg.get_possible_values().iter().filter(|value| !value.is_hide_set()) {
        let help = value.get_help().map(|help| format!(": {help}.")).unwrap_or_default();
        item += &format!("\n  - `{}`{help}", value.get_name());
    }
    item
}
