//! Names rdb's equivalent of a command line that was meant for etcdctl, redis-cli or consul.
//!
//! A word that means the same here is an alias of its command or flag, and needs no hint.

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgMatches, Command};

use crate::error::{CommandError, usage};

/// Commands of other tools, and the hint for them. The first match applies.
const COMMANDS: &[(&[&str], &str)] = &[
    (&["member add", "node add", "join"], "a new node joins by itself; see `rdbctl node --help`"),
    (
        &["member remove", "leave", "force-leave"],
        "use `rdbctl node drain NODE`, then `rdbctl node remove NODE`",
    ),
    (&["member", "members", "operator", "cluster nodes"], "use `rdbctl node list`"),
    (&["endpoint health", "ping"], "use `rdbctl health`"),
    (&["endpoint", "alarm", "info", "cluster info", "auth status"], "use `rdbctl status`"),
    (&["snapshot save", "save", "bgsave"], "use `rdbctl backup FILE`"),
    (&["snapshot status", "snapshot inspect"], "use `rdbctl backup verify FILE`"),
    (
        &["snapshot restore", "backup restore", "backups restore", "restore"],
        "use `rdb restore FILE` for a cluster, or `rdbctl collections restore` for a collection",
    ),
    (&["compact", "compaction"], "use `rdbctl collections compact COLLECTION REVISION`"),
    (&["lease keep-alive"], "use `rdbctl lease renew COLLECTION ID --forever`"),
    (&["lease timetolive"], "use `rdbctl lease show COLLECTION ID`"),
    (&["defrag"], "nodes shrink their files by themselves; `rdbctl status` shows the sizes"),
    (&["move-leader"], "use `rdbctl leaders balance`, or `rdbctl node drain NODE`"),
    (&["check"], "use `rdbctl bench`"),
    (&["user"], "use `rdbctl auth user`"),
    (&["role"], "use `rdbctl auth role`"),
    (&["acl"], "use `rdbctl auth`"),
    (&["kv put"], "use `rdbctl put COLLECTION KEY VALUE`"),
    (&["kv delete", "unlink", "getdel", "hdel"], "use `rdbctl del COLLECTION KEY`"),
    (&["kv export"], "use `rdbctl export COLLECTION`"),
    (&["kv import"], "use `rdbctl import FILE --into COLLECTION`"),
    (&["kv", "hget", "exists"], "use `rdbctl get COLLECTION KEY`; it exits with 3 without a row"),
    (&["keys", "hkeys"], LIST_KEYS),
    (&["hgetall"], "use `rdbctl scan COLLECTION`"),
    (&["dbsize", "hlen"], "use `rdbctl count COLLECTION`"),
    (&["setnx"], "use `rdbctl put COLLECTION KEY VALUE --if-absent`"),
    (&["setex", "expire"], "use `rdbctl put COLLECTION KEY VALUE --ttl 60s`"),
    (&["ttl", "pttl"], "use `rdbctl get COLLECTION KEY -o table`"),
    (&["incrby"], "use `rdbctl increment COLLECTION KEY --by NUMBER`"),
    (&["decr", "decrby"], "use `rdbctl increment COLLECTION KEY --by -1`"),
    (&["mget", "mset", "multi"], "use `rdbctl txn COLLECTION FILE`"),
    (&["subscribe", "monitor"], "use `rdbctl watch COLLECTION`"),
    (&["flushdb", "flushall"], "use `rdbctl collections drop COLLECTION`"),
];

/// Flags and keywords of other tools, and the hint for them.
const ARGUMENTS: &[(&[&str], &str)] = &[
    (&["--keys-only", "-keys", "--scan", "--pattern", "match"], LIST_KEYS),
    (&["--count-only"], "use `rdbctl count COLLECTION PREFIX`"),
    (&["--from-key"], "`rdbctl scan COLLECTION --start KEY` lists the rows from a key on"),
    (&["--limit", "--sort-by"], "`rdbctl scan COLLECTION PREFIX` takes --limit and --by"),
    (&["--print-value-only", "--raw"], "`rdbctl get COLLECTION KEY` prints only the value"),
    (&["-recurse"], "use --prefix, as in `rdbctl get COLLECTION PREFIX --prefix`"),
    (&["-cas", "-modify-index"], "use --if-version VERSION"),
    (&["ex", "px"], "use `rdbctl put COLLECTION KEY VALUE --ttl 60s`"),
    (&["nx"], "use `rdbctl put COLLECTION KEY VALUE --if-absent`"),
    (&["xx"], "use `rdbctl put COLLECTION KEY VALUE --if-version VERSION`"),
    (&["keepttl"], "a put replaces the TTL, so use `rdbctl put COLLECTION KEY VALUE --ttl 60s`"),
    (&["--user", "--password", "-token"], "pass a token with RDBCTL_TOKEN or --token-file"),
];

/// Options of Redis's `SET` that take no argument, and so parse as the value of `rdbctl set`.
const SET_OPTIONS: [&str; 3] = ["nx", "xx", "keepttl"];

const LIST_KEYS: &str = "`rdbctl list COLLECTION PREFIX --delimiter ''` lists keys";

/// Returns a hint for `args`, which `root` rejected with `error`. They exclude the program's name.
pub(crate) fn hint(root: &Command, args: &[String], error: &clap::Error) -> Option<String> {
    let words = skip_global_flags(root, args);
    let invalid = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    match error.kind() {
        ErrorKind::InvalidSubcommand => command_hint(words).or_else(|| {
            let name = words.first().filter(|name| root.find_subcommand(name).is_none())?;
            let command = root.find_subcommand(name.to_lowercase())?;
            Some(format!("commands are in lower case: `rdbctl {}`", command.get_name()))
        }),
        ErrorKind::UnknownArgument => command_hint(words).or_else(|| argument_hint(args, &invalid)),
        ErrorKind::MissingRequiredArgument if invalid.split(", ").any(is_positional) => {
            collection_hint(root.find_subcommand(words.first()?)?)
        }
        _ => None,
    }
}

/// Returns the error for a line like `set KEY VALUE NX`, which would write to the collection `KEY`.
pub(crate) fn redis_set_error(
    root: &Command,
    args: &[String],
    matches: &ArgMatches,
) -> Option<CommandError> {
    // `matches` does not record which alias named the command.
    skip_global_flags(root, args).first().filter(|name| *name == "set")?;
    let value = matches.subcommand_matches("put")?.get_raw("value")?.next()?.to_str()?;
    let option = SET_OPTIONS.into_iter().find(|option| option.eq_ignore_ascii_case(value))?;
    let hint = look_up(ARGUMENTS, |argument| argument == option)?;
    Some(usage(
        format!("`set` takes COLLECTION KEY VALUE, and `{value}` looks like an option of Redis"),
        &format!("{hint}; to store the text `{value}`, write `put` instead of `set`"),
    ))
}

fn is_positional(usage: &str) -> bool {
    usage.starts_with('<') && !usage.starts_with("<-")
}

/// Returns the arguments from the command's name on.
fn skip_global_flags<'a>(root: &Command, mut args: &'a [String]) -> &'a [String] {
    while let Some(flag) = args.first().filter(|word| word.starts_with('-')) {
        let known = root.get_arguments().find(|arg| is_named(arg, flag));
        let has_value = known.is_some_and(|arg| arg.get_action().takes_values());
        args = args.get(1 + usize::from(has_value)..).unwrap_or_default();
    }
    args
}

fn is_named(arg: &Arg, flag: &str) -> bool {
    let mut longs = arg.get_all_aliases().into_iter().flatten().chain(arg.get_long());
    let mut shorts = arg.get_all_short_aliases().into_iter().flatten().chain(arg.get_short());
    longs.any(|long| flag == format!("--{long}")) || shorts.any(|short| flag == format!("-{short}"))
}

fn command_hint(words: &[String]) -> Option<String> {
    let line = words.join(" ").to_lowercase() + " ";
    look_up(COMMANDS, |command| line.starts_with(&format!("{command} ")))
}

/// `invalid` is the argument that clap rejected. Of `-recurse`, that is only `-r`.
fn argument_hint(args: &[String], invalid: &str) -> Option<String> {
    let is_flag = invalid.starts_with('-');
    let mut suspects = args.iter().filter(|word| {
        if is_flag {
            word.starts_with(invalid)
        } else {
            // In `set KEY VALUE EX 60`, the keyword is taken for the value, and `60` is rejected.
            !word.starts_with('-')
        }
    });
    suspects.find_map(|word| {
        let name = word.split('=').next()?;
        look_up(ARGUMENTS, |argument| argument.eq_ignore_ascii_case(name))
    })
}

fn look_up(hints: &[(&[&str], &str)], matches: impl Fn(&str) -> bool) -> Option<String> {
    let (_, hint) = hints.iter().find(|(names, _)| names.iter().any(|name| matches(name)))?;
    Some((*hint).to_owned())
}

/// The other tools have one key space, so their users give one argument too few.
fn collection_hint(command: &Command) -> Option<String> {
    command.get_positionals().next().filter(|arg| arg.get_id() == "collection")?;
    let examples = command.get_after_help()?.to_string();
    let example = examples.lines().nth(1)?.trim();
    Some(format!(
        "the collection comes first, as in `{example}`; etcd's clients use the collection `etcd` \
         by default"
    ))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::Cli;

    fn hint_for(line: &str) -> Option<String> {
        let args: Vec<_> = line.split(' ').map(str::to_owned).collect();
        let mut root = Cli::command().no_binary_name(true);
        let error = root.try_get_matches_from_mut(&args).expect_err(line);
        hint(&root, &args, &error)
    }

    #[test]
    fn a_habit_of_another_tool_gets_the_equivalent_command() {
        for (line, expected) in [
            ("set foo bar", "comes first, as in `rdbctl put users alice 1`"),
            ("get foo", "comes first"),
            ("del foo --prefix", "comes first"),
            ("-q -w json --endpoints=a:1 --timeout 1s member list", "rdbctl node list"),
            ("endpoint health", "rdbctl health"),
            ("snapshot save file", "rdbctl backup FILE"),
            ("KEYS *", "rdbctl list"),
            ("SET a b", "`rdbctl put`"),
            ("set a b EX 60", "--ttl"),
            ("get c a -recurse", "--prefix"),
            ("get c a --prefix --limit=5", "rdbctl scan"),
        ] {
            let hint = hint_for(line).expect(line);
            assert!(hint.contains(expected), "{line}: {hint}");
        }
    }

    #[test]
    fn other_mistakes_get_no_such_hint() {
        for line in ["stauts", "cas c k v", "get c k --cert f", "scan keys --limit 1 --typo"] {
            assert_eq!(hint_for(line), None, "{line}");
        }
    }

    #[test]
    fn every_hint_names_commands_and_flags_that_exist() {
        let quoted = COMMANDS.iter().chain(ARGUMENTS).flat_map(|(_, hint)| hint.split('`'));
        let mut root = Cli::command();
        for line in quoted.filter(|line| line.starts_with("rdbctl ")) {
            let kind = root.try_get_matches_from_mut(line.split(' ')).err().map(|e| e.kind());
            assert_ne!(kind, Some(ErrorKind::InvalidSubcommand), "{line}");
            assert_ne!(kind, Some(ErrorKind::UnknownArgument), "{line}");
        }
    }
}
