//! `rdbctl auth user`: manages the users that log in to etcd's API with a password.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;

use api::auth::audit::time_text;
use api::limits::PASSWORD_BYTES_MAX;
use clap::{Args, Subcommand};
use client::Client;
use client::auth::{ListedUser, Password};

use super::{change_error, objects, render_change};
use crate::error::{CommandError, read_error, usage};
use crate::flags::OutputFormat;
use crate::input;
use crate::table::Table;

const HINT: &str = "type the password at the prompt, pipe it in, or use --password-file";

/// Manage users, who log in to etcd's API with a password.
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:
  rdbctl auth user put patroni --role app")]
pub(crate) enum UserCommand {
    /// Create a user, or replace its role and password.
    #[command(
        visible_alias = "add",
        after_help = "Examples:
  rdbctl auth user put patroni --role app
  rdbctl auth user put patroni --role app --password-file /run/secrets/etcd
  rdbctl auth user put patroni --role reader --keep-password"
    )]
    Put {
        /// Name of the user.
        name: String,
        /// Role to assign.
        #[arg(long)]
        role: String,
        #[command(flatten)]
        password: PasswordSource,
        /// Change only the role of an existing user.
        #[arg(long, conflicts_with = "password_file")]
        keep_password: bool,
    },
    /// Change a user's password, which ends its logins.
    #[command(after_help = "Example:
  rdbctl auth user passwd patroni")]
    Passwd {
        /// Name of the user.
        name: String,
        #[command(flatten)]
        password: PasswordSource,
    },
    /// List the users.
    #[command(
        visible_alias = "ls",
        after_help = "Example:
  rdbctl auth user list"
    )]
    List,
    /// Delete a user, which ends its logins.
    #[command(
        visible_alias = "rm",
        after_help = "Example:
  rdbctl auth user delete patroni"
    )]
    Delete {
        /// Name of the user.
        name: String,
    },
}

// A password is never an argument, because other users of the machine can read those.
#[derive(Debug, Args)]
pub(crate) struct PasswordSource {
    /// Read the password from this file instead of a prompt or standard input.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

pub(super) async fn run(
    client: &Client,
    command: &UserCommand,
    format: OutputFormat,
) -> Result<String, CommandError> {
    let (what, changed) = match command {
        UserCommand::List => return Ok(users(&client.users().await.map_err(read_error)?, format)),
        UserCommand::Put { name, role, password, keep_password } => {
            let password = (!keep_password).then(|| password.read()).transpose()?;
            let changed = client.put_user(name, Some(role), password).await;
            (format!("user {name} has role {role}"), changed)
        }
        UserCommand::Passwd { name, password } => {
            let changed = client.put_user(name, None, Some(password.read()?)).await;
            (format!("changed the password of {name}"), changed)
        }
        UserCommand::Delete { name } => {
            (format!("deleted user {name}"), client.delete_user(name).await)
        }
    };
    Ok(render_change(&what, &changed.map_err(change_error)?, format))
}

impl PasswordSource {
    fn read(&self) -> Result<Password, CommandError> {
        let file = self.password_file.as_deref().filter(|path| *path != input::STDIN);
        let text = match file {
            Some(path) => File::open(path).and_then(only_line),
            None if io::stdin().is_terminal() => prompt(),
            None => only_line(io::stdin()),
        };
        let text = text.map_err(|error| {
            let place = file.map(|path| format!(" in {}", path.display())).unwrap_or_default();
            usage(format!("cannot read the password{place}: {error}"), HINT)
        })?;

        input::warn_of_trailing_spaces(&text);
        Password::hash(&text).ok_or_else(|| {
            usage(format!("a password must be 1 to {PASSWORD_BYTES_MAX} bytes"), HINT)
        })
    }
}

fn prompt() -> io::Result<String> {
    let password = rpassword::prompt_password("Password: ")?;
    if rpassword::prompt_password("Repeat the password: ")? != password {
        return Err(io::Error::other("the two entries differ"));
    }
    Ok(password)
}

/// Reads one line, without the blank lines that editors add. Spaces stay.
fn only_line(source: impl Read) -> io::Result<String> {
    // A line that this limit cuts is too long for a password, even if it is in UTF-16.
    let mut bytes = Vec::new();
    source.take(4 * PASSWORD_BYTES_MAX as u64).read_to_end(&mut bytes)?;

    let text = text::decode(&bytes)?;
    let (line, rest) = text.split_once('\n').unwrap_or((&text, ""));
    if !rest.trim().is_empty() {
        return Err(io::Error::other("it has more than one line"));
    }
    Ok(line.trim_end_matches('\r').to_owned())
}

fn users(all: &[ListedUser], format: OutputFormat) -> String {
    let mut table = Table::new(["NAME", "ROLE", "PASSWORD SET"]);
    for user in all {
        table.add([user.name.clone(), user.role.clone(), time_text(user.password_set_ms)]);
    }
    table.render(format, || objects(all))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_file_has_one_line_whose_spaces_count() {
        for text in [" a b ", " a b \n", " a b \n  \n", "\u{feff} a b \r\n"] {
            assert_eq!(only_line(text.as_bytes()).unwrap(), " a b ");
        }
        assert!(only_line(&b"a\nb\n"[..]).is_err());
        assert!(only_line(&b"\xff"[..]).is_err());
    }

    #[test]
    fn the_longest_password_is_read_whole_from_utf_16() {
        let password = "p".repeat(PASSWORD_BYTES_MAX);
        let text = format!("\u{feff}{password}\r\n");
        let bytes = Vec::from_iter(text.encode_utf16().flat_map(u16::to_be_bytes));
        assert_eq!(only_line(&bytes[..]).unwrap(), password);
    }
}
