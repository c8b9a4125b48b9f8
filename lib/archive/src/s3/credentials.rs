//! Loads the credentials for S3 from the one source that the user chose.
//!
//! A client without keys asks the machine's metadata service, so missing keys must fail here.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::{env, fmt};

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Setting};

use crate::{Error, ErrorKind, secret_file};

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const SESSION_TOKEN: &str = "AWS_SESSION_TOKEN";

/// The variables with which ECS and EKS give a container its role.
const ROLE_VARIABLES: [(&str, Setting); 6] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", Setting::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", Setting::RoleArn),
    ("AWS_ROLE_SESSION_NAME", Setting::RoleSessionName),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", Setting::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Setting::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", Setting::ContainerAuthorizationTokenFile),
];

/// The source of the credentials for S3.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Credentials {
    /// `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, and optionally `AWS_SESSION_TOKEN`.
    #[default]
    Env,
    /// The role of the machine or container. Only this source contacts a metadata service.
    Instance,
    /// A file with the same variables as [`Credentials::Env`], one `NAME=VALUE` on each line.
    File(PathBuf),
}

/// Static credentials. They deliberately do not implement `Debug`.
pub(crate) struct Keys {
    pub(crate) id: String,
    pub(crate) secret: String,
    pub(crate) token: Option<String>,
}

impl Credentials {
    pub(super) fn configure(&self, builder: AmazonS3Builder) -> Result<AmazonS3Builder, Error> {
        let keys = match self {
            Self::Instance => return Ok(with_role(builder)),
            Self::Env => Keys::from_variables(|name| env::var(name).ok())
                .map_err(|reason| unusable("the environment", reason))?,
            Self::File(path) => secret_file::read(path)
                .and_then(|bytes| text::decode(&bytes))
                .map_err(|error| error.to_string())
                .and_then(|text| Keys::parse(&text))
                .map_err(|reason| unusable(path.display(), reason))?,
        };
        let builder = builder.with_access_key_id(keys.id).with_secret_access_key(keys.secret);
        Ok(match keys.token {
            Some(token) => builder.with_token(token),
            None => builder,
        })
    }
}

fn with_role(mut builder: AmazonS3Builder) -> AmazonS3Builder {
    for (name, setting) in ROLE_VARIABLES {
        if let Ok(value) = env::var(name) {
            builder = builder.with_config(setting, value);
        }
    }
    builder
}

fn unusable(source: impl fmt::Display, reason: String) -> Error {
    Error::new(ErrorKind::Denied, reason).during("read the S3 credentials from", source)
}

impl Keys {
    /// Parses an environment file, or AWS's credentials file if that has only one profile.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut variables = BTreeMap::new();
        for (number, line) in secret_file::lines(text) {
            let line = line.strip_prefix("export ").unwrap_or(line);
            let Some((name, value)) = line.split_once('=') else { continue };
            let mut known = [KEY_ID, SECRET_KEY, SESSION_TOKEN].into_iter();
            if let Some(name) = known.find(|known| known.eq_ignore_ascii_case(name.trim()))
                && variables.insert(name, unquote(value.trim())).is_some()
            {
                return Err(format!("line {number} sets {name} a second time"));
            }
        }
        Self::from_variables(|name| variables.get(name).copied().map(str::to_owned))
    }

    fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let optional = |name: &str| match variable(name).unwrap_or_default().trim() {
            "" => Ok(None),
            value if value.contains(char::is_control) => {
                Err(format!("{name} has a control character"))
            }
            value => Ok(Some(value.to_owned())),
        };
        let required = |name: &str| optional(name)?.ok_or_else(|| format!("{name} is not set"));
        Ok(Self {
            id: required(KEY_ID)?,
            secret: required(SECRET_KEY)?,
            token: optional(SESSION_TOKEN)?,
        })
    }
}

/// Removes the quotes around a value, and a comment after it.
fn unquote(value: &str) -> &str {
    let comments = value.match_indices(" #").chain(value.match_indices("\t#"));
    let mut ends: Vec<_> = comments.map(|(start, _)| start).chain([value.len()]).collect();
    ends.sort_unstable();

    // Within quotes, `#` starts no comment.
    let mut texts = ends.into_iter().map(|end| value.split_at(end).0.trim_end());
    let quoted = texts.clone().find_map(|text| {
        let within = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
        within('"').or_else(|| within('\''))
    });
    quoted.or_else(|| texts.next()).unwrap_or(value)
}

impl FromStr for Credentials {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        // Paths appear in messages, so `ID:SECRET` and `NAME=SECRET` must not pass for one.
        let has_keys = text.split('/').next().is_some_and(|start| start.contains([':', '=']));
        match text {
            "env" => Ok(Self::Env),
            "instance" => Ok(Self::Instance),
            path if !path.is_empty() && !has_keys => Ok(Self::File(path.into())),
            _ => Err(Error::invalid(
                "the S3 credentials must be `env`, `instance`, or the path of a file with the keys",
            )),
        }
    }
}

impl fmt::Display for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Env => f.write_str("env"),
            Self::Instance => f.write_str("instance"),
            Self::File(path) => write!(f, "{}", path.display()),
        }
    }
}
