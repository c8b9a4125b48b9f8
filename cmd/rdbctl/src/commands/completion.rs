//! `rdbctl completion`: generates a completion script for a shell.

use clap::{Args, CommandFactory};
use clap_complete::Shell;

use crate::commands::Cli;
use crate::output::Output;

/// Print a shell completion script.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  source <(rdbctl completion bash)
  rdbctl completion zsh > ~/.zfunc/_rdbctl
  rdbctl completion fish > ~/.config/fish/completions/rdbctl.fish")]
pub(super) struct CompletionArgs {
    /// Shell to generate the script for.
    shell: Shell,
}

pub(super) fn run(args: &CompletionArgs) -> Output {
    completion(args.shell).into()
}

/// Generates the completion script for `shell`.
fn completion(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "rdbctl", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_completion_script_has_the_commands() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            assert!(completion(shell).contains("inspect-key"), "{shell}");
        }
    }
}
