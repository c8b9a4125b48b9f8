//! The list of CI steps.
//!
//! [`TEST`] runs first and alone. Then all [`LANES`] run at once, each one step after the other.
//! [`HELM`] and [`OVERLOAD`] run last, each alone.
//! A failed step does not stop the others, so one run shows everything that needs repair.

mod runner;

use std::path::Path;

use crate::built::Built;
use crate::setup;
use runner::{Runner, Step};

/// The README's test command. `.ci/run` calls it by itself, and then skips it here.
const TEST: Step = Step::new("test", "cargo xtask test", 60);

/// Saturates the machine, so the clusters of other steps could not run beside it.
const OVERLOAD: Step = Step::new("overload", "cargo xtask overload --short --seconds 40", 15)
    .needing("a container engine", "docker version");

/// Its tools are large, so they are installed only if this step is chosen.
const EXAMPLES: Step = Step::new("examples", "cargo xtask test --profile examples", 20).needing(
    "Debian's packages of Go and etcd's client, and grpcurl or micromamba to install it",
    "PATH=target/tools/grpcurl/bin:$PATH; which grpcurl && dpkg -s golang-etcd-server-dev",
);

/// Its server is also installed only if this step is chosen.
const S3: Step = Step::new("s3", "cargo xtask test --profile s3", 15).needing(
    "age, and minio or micromamba to install it",
    "PATH=target/tools/minio/bin:$PATH; which minio age",
);

/// Its Kubernetes is also installed only if this step is chosen. The soak run has the other tests.
/// Pods that start take so much CPU time that the clusters of other steps would time out.
const HELM: Step = Step::new("helm", "tests/kubernetes/test test_install test_values", 20).needing(
    "root on Debian with cgroup v1, and micromamba to install Kubernetes",
    "tests/kubernetes/kubernetes.sh check && target/tools/helm/bin/kubelet --version",
);

/// The first two lanes run real clusters, and mostly wait. The others only compute, and fill the
/// idle CPU time without disturbing the clusters.
///
/// Commands run in `sh`, with these variables:
/// * `BIN`: the folder with the binaries under test.
/// * `SEED`, `TURN`: numbers that follow from the commit, so that a failure can be repeated.
const LANES: [&[Step]; 4] = [
    &[
        Step::new("containers", "cargo xtask test --profile containers --no-capture", 30)
            .needing("a container engine", "docker version"),
        Step::new("namespaces", "cargo xtask test --profile namespaces", 20)
            .needing("user namespaces", "unshare -rm true"),
        S3,
        Step::new("chaos", "cargo xtask chaos --seconds 120 --seed $SEED", 15),
    ],
    &[
        Step::new("fmt", "cargo fmt --all --check", 5),
        Step::new("tidy", "cargo xtask tidy", 5),
        Step::new("deny", "cargo deny check --hide-inclusion-graph bans licenses sources", 5),
        Step::new("install", ".ci/check-install", 5),
        Step::new("package", ".ci/check-package \"$BIN\"", 10)
            .needing("dpkg-deb", "dpkg-deb --version"),
        Step::new("kubernetes", "cargo xtask test --profile kubernetes", 10).needing(
            "kube-apiserver, or micromamba to install it",
            "target/tools/kubernetes/bin/kube-apiserver --version || kube-apiserver --version",
        ),
        // The limit allows for building both releases from the repository's history.
        Step::new("releases", "cargo xtask test --profile releases", 90),
        Step::new("crashes", "cargo xtask crashes --seed $SEED", 15),
        Step::new("console", "console/test", 15),
        EXAMPLES,
    ],
    &[
        Step::new("clippy", ".ci/idle cargo clippy --workspace --bins --tests -- -D warnings", 90)
            .with_environment(LINT),
        Step::new("doc", ".ci/idle cargo doc --workspace --no-deps", 90).with_environment(LINT),
        Step::new("console-lint", ".ci/idle console/lint", 30).needing(
            "biome, ruff and tsc, or micromamba to install them",
            "PATH=target/tools/console/bin:$PATH; which biome ruff tsc",
        ),
    ],
    &[
        Step::new("sim", ".ci/idle \"$BIN/sim\" --seeds 8 --ticks 15000 --base $SEED", 90),
        Step::new("bugs", ".ci/idle cargo xtask bugs --rotate 2 --turn $TURN", 90),
    ],
];

/// Lints use a target folder of their own, so that they do not hold the lock of the main one.
/// They compile without the flags of `.cargo/config.toml`, as `cargo install --git` does.
const LINT: &[(&str, &str)] =
    &[("CARGO_TARGET_DIR", "target/lint"), ("RUSTFLAGS", ""), ("RUSTDOCFLAGS", "-D warnings")];

/// The steps to run.
#[derive(Debug)]
pub(crate) struct CiPlan {
    names: Vec<&'static str>,
}

fn steps() -> impl Iterator<Item = &'static Step> {
    std::iter::once(&TEST).chain(LANES.into_iter().flatten()).chain([&HELM, &OVERLOAD])
}

impl CiPlan {
    /// Parses `[STEP...] [--skip STEP]...`.
    pub(crate) fn parse(arguments: impl IntoIterator<Item = String>) -> Result<Self, String> {
        let all: Vec<_> = steps().map(|step| step.name).collect();
        let known = |name: String| {
            let found = all.iter().copied().find(|known| *known == name);
            found.ok_or_else(|| format!("no step `{name}`; the steps are: {}", all.join(", ")))
        };
        let (mut names, mut skipped) = (Vec::new(), Vec::new());
        let mut arguments = arguments.into_iter();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--skip" => skipped.push(known(arguments.next().unwrap_or_default())?),
                _ => names.push(known(argument)?),
            }
        }
        if names.is_empty() {
            names = all;
        }
        names.retain(|name| !skipped.contains(name));
        Ok(Self { names })
    }

    /// Runs the steps, prints a table of their results, and returns whether none failed.
    pub(crate) fn run(&self, root: &Path) -> Result<bool, String> {
        let runner = Runner::new(root)?;
        let run_lane = |lane: &[Step]| {
            let chosen = lane.iter().filter(|step| self.names.contains(&step.name));
            chosen.for_each(|step| runner.run(step));
        };
        if !setup::for_ci(root) {
            return Ok(false);
        }
        if self.names.contains(&EXAMPLES.name) {
            setup::examples::install(root);
        }
        if self.names.contains(&S3.name) {
            setup::s3::install(root);
        }
        if self.names.contains(&HELM.name)
            && let Err(why) = setup::helm::install(root)
        {
            eprintln!("helm: {why}");
        }
        Built::all(root)?;
        run_lane(&[TEST]);
        std::thread::scope(|scope| {
            for lane in LANES {
                scope.spawn(move || run_lane(lane));
            }
        });
        run_lane(&[HELM, OVERLOAD]);
        Ok(runner.summarize())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(line: &str) -> Result<Vec<&'static str>, String> {
        CiPlan::parse(line.split_whitespace().map(str::to_owned)).map(|plan| plan.names)
    }

    #[test]
    fn steps_are_chosen_and_skipped_by_name() {
        let all = names("").unwrap();
        assert_eq!(all.len(), steps().count());
        assert_eq!(names("--skip test").unwrap(), all[1..]);
        assert_eq!(names("chaos clippy --skip chaos").unwrap(), ["clippy"]);
        for wrong in ["clipy", "--skip", "--skip clipy"] {
            assert!(names(wrong).unwrap_err().contains("clippy"), "{wrong}");
        }
    }
}
