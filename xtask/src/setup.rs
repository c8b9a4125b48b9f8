//! Finds and installs the programs that tests start, and that do not come with Rust.
//!
//! [`catalog`] lists them. Only [`install`] changes the machine, and it never starts, restarts or
//! enables a service: servers are unpacked under `target/tools` instead of being installed.

mod apt;
mod catalog;
mod launcher;
pub(crate) mod process;
mod tool;

use std::path::Path;

use tool::{Source, Tool};

/// The folder in which each tool that is not installed system-wide has its own folder.
const TOOLS: &str = "target/tools";

/// The tools that one kind of test or check needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Toolset {
    /// The test runner.
    Nextest,
    /// For compiling the tests in `tests/cluster`.
    Protoc,
    /// For running the tests in `tests/cluster`.
    Cluster,
    /// For chaos runs and crash points.
    Faults,
    /// For the scripts in `deploy`, apart from the container engine and Compose.
    Containers,
    /// For `.ci/check-package` and `.ci/check-servers`.
    Package,
    /// The checker of dependencies and their licenses.
    Deny,
    /// For the tests in which kube-apiserver stores its data in rdb.
    Kubernetes,
    /// For the console's browser tests.
    Console,
    /// For `console/lint`.
    ConsoleLint,
    /// The linter of shell scripts.
    Shellcheck,
    /// The linter of GitHub's workflows.
    Actionlint,
    /// For `.ci/build-book`.
    Book,
    /// For the examples in Go, Python and shell.
    Examples,
    /// For the tests of encrypted backups in S3.
    S3,
    /// For the Helm chart's tests, which run a Kubernetes node.
    Helm,
    /// For `python/test` and `python/lint`.
    Python,
    /// For `bench train`, which records the profile for `package --pgo`.
    Training,
}

/// Installs what is missing, and goes on after a failure.
///
/// The error names what is still missing, and how to get it.
pub(crate) fn install(root: &Path, toolsets: &[Toolset]) -> Result<(), String> {
    let mut tools = missing_tools(root, toolsets);
    if !process::exists(root, "apt-get") {
        tools.retain(|tool| !tool.source.needs_apt());
    }
    for tool in &tools {
        println!("setup will {}", tool.plan());
    }

    // System packages come first, because installing the other tools uses some of them.
    if tools.iter().any(|tool| tool.source.needs_apt()) {
        let system_wide = tools.iter().filter(|tool| matches!(tool.source, Source::Apt));
        let packages: Vec<_> = system_wide.map(|tool| tool.name).collect();
        report(apt::update(root));
        report(apt::install(root, &packages));
    }
    for tool in &tools {
        report(tool.install_locally(root));
    }

    let advice: Vec<_> = missing_tools(root, toolsets).into_iter().map(Tool::advice).collect();
    if advice.is_empty() {
        return Ok(());
    }
    Err(format!("these tools are still missing; install them by hand:\n  {}", advice.join("\n  ")))
}

/// Fails with the names of the missing tools, if there are any. It changes nothing.
pub(crate) fn require(root: &Path, toolsets: &[Toolset]) -> Result<(), String> {
    let missing: Vec<_> = missing_tools(root, toolsets).into_iter().map(Tool::label).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!("missing tools: {}; `cargo xtask setup` installs them", missing.join(", ")))
}

/// Returns `PATH` with the programs under `target/tools` in front.
///
/// It ends with the system's folders, which not every user has in `PATH`.
pub(crate) fn search_path(root: &Path) -> String {
    let inherited = std::env::var("PATH").unwrap_or_else(|_| "/usr/bin:/bin".to_owned());
    format!("{}:{inherited}:/usr/sbin:/sbin", launcher::folder(root).display())
}

fn missing_tools(root: &Path, toolsets: &[Toolset]) -> Vec<&'static Tool> {
    let privileged = if process::is_root(root) { catalog::FOR_ROOT } else { &[] };
    let mut tools: Vec<_> = catalog::FOR_EVERYONE.iter().chain(privileged).collect();
    tools.retain(|tool| tool.belongs_to(toolsets) && !tool.is_present(root));

    // A tool has several rows if its toolsets have different requirements.
    tools.sort_by_key(|tool| tool.name);
    tools.dedup_by_key(|tool| tool.name);
    tools
}

fn report(result: std::io::Result<()>) {
    if let Err(error) = result {
        eprintln!("setup: {error}");
    }
}
