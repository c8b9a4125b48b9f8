//! The settings with which the benchmarks start rdb.

use std::path::{self, Path};
use std::thread::available_parallelism;

use tests::Options;

/// The default of `runtime.workers` is one for each core, up to this number.
const WORKERS_MAX: usize = 4;

/// The default of `cluster.replicas`.
const REPLICAS: usize = 5;

/// Returns options under which every node has the default settings of `rdb node`.
///
/// `rdb dev` would divide the cores among the nodes, and the test harness would take the number of
/// replicas from the environment.
pub(crate) fn defaults() -> Options {
    let workers = available_parallelism().map_or(1, usize::from).min(WORKERS_MAX);
    Options::default().replicas(REPLICAS).set("runtime.workers", &workers.to_string())
}

/// Applies settings of the form `NAME=VALUE` from the command line.
pub(crate) fn change(options: Options, settings: &[String]) -> Result<Options, String> {
    settings.iter().try_fold(options, |options, setting| match setting.split_once('=') {
        Some((name, value)) => Ok(options.set(name, value)),
        None => Err(format!("the setting `{setting}` is not of the form NAME=VALUE")),
    })
}

/// Makes the nodes run another build of `rdb`, if one is given.
pub(crate) fn with_binary(options: Options, binary: Option<&Path>) -> Result<Options, String> {
    let Some(binary) = binary else { return Ok(options) };
    let found = path::absolute(binary).ok().filter(|path| path.is_file());
    Ok(options.binary(&found.ok_or(format!("{} is no file", binary.display()))?))
}
