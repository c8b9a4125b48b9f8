//! The flags that choose a backup, say how to reach S3, and say where revisions continue.
//!
//! Values that could contain a secret by mistake are parsed here and not by clap, whose errors
//! repeat the rejected value.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use api::ClusterId;
use api::backup::BackupId;
use archive::{Choice, Error, ErrorKind, Identities, Location, S3Options, SourceOptions};
use clap::Args;

/// The largest bump, which is half of the range in which JSON numbers are exact.
const BUMP_MAX: u64 = 1 << 52;

const S3_HEADING: &str = "S3";
const SOURCE_HEADING: &str = "Backup source";

/// The flags that correspond to the node settings `backup.s3_*`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct S3Args {
    /// URL of an S3-compatible store [default: Amazon S3].
    #[arg(long, value_name = "URL", help_heading = S3_HEADING)]
    #[arg(env = "RDB_BACKUP_S3_ENDPOINT", hide_env_values = true)]
    s3_endpoint: Option<String>,
    /// Region of the bucket [default: us-east-1].
    #[arg(long, value_name = "REGION", help_heading = S3_HEADING)]
    #[arg(env = "RDB_BACKUP_S3_REGION", hide_env_values = true)]
    s3_region: Option<String>,
    /// CA certificate of the store, in PEM.
    #[arg(long, value_name = "FILE", help_heading = S3_HEADING)]
    #[arg(env = "RDB_BACKUP_S3_CA", hide_env_values = true)]
    s3_ca: Option<String>,
    /// `env` for the `AWS_*` variables, `instance` for the machine's role, or a file with the same
    /// variables [default: env].
    #[arg(long, value_name = "FROM", help_heading = S3_HEADING)]
    #[arg(env = "RDB_BACKUP_S3_CREDENTIALS", hide_env_values = true)]
    s3_credentials: Option<String>,
    /// Where URLs have the bucket: `path`, or `virtual` for the host name [default: path].
    #[arg(long, value_name = "STYLE", help_heading = S3_HEADING)]
    #[arg(env = "RDB_BACKUP_S3_ADDRESSING", hide_env_values = true)]
    s3_addressing: Option<String>,
    /// Server-side encryption to request: `AES256`, `aws:kms` or `aws:kms:dsse`.
    #[arg(long, value_name = "KIND", help_heading = S3_HEADING)]
    #[arg(env = "RDB_BACKUP_S3_ENCRYPTION", hide_env_values = true)]
    s3_encryption: Option<String>,
    /// Id or ARN of the KMS key for server-side encryption.
    #[arg(long, value_name = "ID", help_heading = S3_HEADING)]
    #[arg(env = "RDB_BACKUP_S3_KMS_KEY", hide_env_values = true)]
    s3_kms_key: Option<String>,
}

/// The flags of a command that reads a backup from a file, an object or a destination.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct SourceArgs {
    /// Use the data as of this time, such as 2027-01-05T10:00:00Z or 2027-01-05T11:00:00+01:00.
    /// Without a continuous backup, that is the newest backup up to then [default: the latest].
    #[arg(long, value_name = "TIME", value_parser = archive::parse_time)]
    #[arg(help_heading = SOURCE_HEADING)]
    pub at: Option<u64>,
    /// Use a backup of this cluster. Required if the destination has backups of several.
    #[arg(long, value_name = "ID", value_parser = parse_cluster, help_heading = SOURCE_HEADING)]
    pub cluster: Option<ClusterId>,
    /// File with the private age key of an encrypted backup, or `-` for stdin. May be repeated.
    #[arg(long, value_name = "FILE", help_heading = SOURCE_HEADING)]
    pub identity: Vec<PathBuf>,
    /// The backup of an interrupted restore, which overrides `at`. It is not a flag.
    #[arg(skip)]
    pub resumed: Option<BackupId>,
    /// How to reach a source in S3.
    #[command(flatten)]
    pub s3: S3Args,
}

/// The flag of every command that restores revisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
pub struct BumpFlag {
    /// Continue the revisions this far above the larger of 2^40 and the saved revision. It must
    /// exceed the number of writes that are lost, also those after earlier restores.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(..=BUMP_MAX))]
    pub bump_revision: Option<u64>,
}

/// Parses the value of `--cluster`.
pub fn parse_cluster(text: &str) -> Result<ClusterId, &'static str> {
    text.parse().map_err(|_| "expected a whole cluster id, as `rdbctl backups list` prints it")
}

impl S3Args {
    /// Takes the flags that were not given from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            s3_endpoint: self.s3_endpoint.or(other.s3_endpoint),
            s3_region: self.s3_region.or(other.s3_region),
            s3_ca: self.s3_ca.or(other.s3_ca),
            s3_credentials: self.s3_credentials.or(other.s3_credentials),
            s3_addressing: self.s3_addressing.or(other.s3_addressing),
            s3_encryption: self.s3_encryption.or(other.s3_encryption),
            s3_kms_key: self.s3_kms_key.or(other.s3_kms_key),
        }
    }

    /// Returns `options` with the given flags applied. An empty value counts as not given.
    pub fn apply_to(&self, mut options: S3Options) -> Result<S3Options, Error> {
        let given = |value: &Option<String>| value.clone().filter(|text| !text.is_empty());
        if let Some(endpoint) = given(&self.s3_endpoint) {
            options.endpoint = Some(endpoint.parse()?);
        }
        if let Some(region) = given(&self.s3_region) {
            options.region = region;
        }
        if let Some(ca) = given(&self.s3_ca) {
            options.ca = Some(ca.into());
        }
        if let Some(credentials) = given(&self.s3_credentials) {
            options.credentials = credentials.parse()?;
        }
        options.virtual_hosted = match given(&self.s3_addressing).as_deref() {
            None => options.virtual_hosted,
            Some("path") => false,
            Some("virtual") => true,
            Some(_) => {
                let message = "the S3 addressing must be `path` or `virtual`";
                return Err(Error::new(ErrorKind::Invalid, message));
            }
        };
        options.encryption = given(&self.s3_encryption).or(options.encryption);
        options.kms_key = given(&self.s3_kms_key).or(options.kms_key);
        Ok(options)
    }
}

impl SourceArgs {
    /// Loads the identities, and finds what `source` and these flags select. `s3` has the defaults
    /// of the S3 flags. This blocks while a destination is listed.
    pub fn choose(&self, source: &Path, s3: S3Options) -> Result<Choice, Error> {
        Choice::resolve(&Location::from_path(source)?, self.options(s3)?)
    }

    /// Loads the identities, and applies the S3 flags to `s3`.
    pub fn options(&self, s3: S3Options) -> Result<SourceOptions, Error> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        Ok(SourceOptions {
            at_ms: self.at,
            now_ms: now.as_millis().try_into().unwrap_or(u64::MAX),
            cluster: self.cluster,
            resumed: self.resumed,
            identities: Identities::load(&self.identity)?,
            s3: self.s3.apply_to(s3)?,
        })
    }

    /// Whether `--at` or `--cluster` was given.
    pub fn has_selection(&self) -> bool {
        self.at.is_some() || self.cluster.is_some()
    }

    /// Returns the flags that another process needs to read a backup that is already chosen.
    pub fn access_flags(&self) -> Vec<OsString> {
        let mut flags = Vec::new();
        for file in &self.identity {
            flags.extend([OsString::from("--identity"), OsString::from(file)]);
        }
        for (name, value) in [
            ("endpoint", &self.s3.s3_endpoint),
            ("region", &self.s3.s3_region),
            ("ca", &self.s3.s3_ca),
            ("credentials", &self.s3.s3_credentials),
            ("addressing", &self.s3.s3_addressing),
        ] {
            flags.extend(value.iter().map(|value| OsString::from(format!("--s3-{name}={value}"))));
        }
        flags
    }
}

/// Whether `path` is `-`, a pipe or a device, which can be read or written only once.
pub fn is_stream(path: &Path) -> bool {
    path == Path::new("-") || path.metadata().is_ok_and(|file| !file.is_file() && !file.is_dir())
}

#[cfg(test)]
mod tests {
    use api::auth::audit::time_text;
    use clap::{Command, FromArgMatches};

    use super::*;

    fn parse(flags: &[impl Into<OsString> + Clone]) -> SourceArgs {
        let command = SourceArgs::augment_args(Command::new("test").no_binary_name(true));
        let matches = command.try_get_matches_from(flags.iter().cloned()).unwrap();
        SourceArgs::from_arg_matches(&matches).unwrap()
    }

    #[test]
    fn at_accepts_a_printed_time_and_offsets() {
        let taken_ms = 1_799_143_200_123;
        for time in [time_text(taken_ms).as_str(), "2027-01-05T04:30:00.123-05:30"] {
            assert_eq!(parse(&["--at", time]).at, Some(taken_ms), "{time}");
        }
    }

    #[test]
    fn s3_flags_replace_only_the_settings_that_they_name() {
        let settings = S3Options { ca: Some("store.crt".into()), ..S3Options::default() };
        let expected = S3Options { region: "eu-west-1".to_owned(), ..settings.clone() };
        let args = parse(&["--s3-region=eu-west-1", "--s3-ca="]);
        assert_eq!(args.s3.apply_to(settings).unwrap(), expected);
    }

    #[test]
    fn access_flags_repeat_everything_but_the_selection() {
        let args = parse(&[
            "--at=2027-01-05T10:00:00Z",
            "--identity=old key.txt",
            "--identity=new.txt",
            "--s3-endpoint=http://127.0.0.1:9000",
            "--s3-region=eu-west-1",
            "--s3-ca=store.crt",
            "--s3-credentials=s3.env",
            "--s3-addressing=virtual",
        ]);
        assert_eq!(parse(&args.access_flags()), SourceArgs { at: None, ..args });
    }
}
