//! Encrypts a stream to public keys, in the format of the `age` program.

#![expect(deprecated, reason = "age prefers post-quantum keys, but most users have X25519 keys")]

use std::fmt;
use std::io::{self, Write};
use std::str::FromStr;

use age::stream::StreamWriter;

use crate::identities::has_private_key;
use crate::{Error, Identities};

/// A public key of age: `age1...`, or the post-quantum `age1pq1...`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recipient(PublicKey);

#[derive(Clone, Debug, PartialEq, Eq)]
enum PublicKey {
    X25519(age::x25519::Recipient),
    PostQuantum(Box<age::pq::Recipient>),
}

impl Recipient {
    /// Generates a key pair of the same kind, so that a process can read back what it encrypts.
    pub fn ephemeral(&self) -> (Self, Identities) {
        match self.0 {
            PublicKey::X25519(_) => {
                let key = age::x25519::Identity::generate();
                (Self(PublicKey::X25519(key.to_public())), Identities::from_key(key))
            }
            PublicKey::PostQuantum(_) => {
                let key = age::pq::Identity::generate();
                (Self(PublicKey::PostQuantum(Box::new(key.to_public()))), Identities::from_key(key))
            }
        }
    }

    fn key(&self) -> &dyn age::Recipient {
        match &self.0 {
            PublicKey::X25519(key) => key,
            PublicKey::PostQuantum(key) => &**key,
        }
    }
}

impl FromStr for Recipient {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if has_private_key(text) {
            return Err(Error::invalid(
                "a recipient is a private key; use its public key, which `age-keygen -y` prints",
            ));
        }
        let text = text.trim();
        let post_quantum = |_| text.parse().map(Box::new).map(PublicKey::PostQuantum);
        text.parse().map(PublicKey::X25519).or_else(post_quantum).map(Self).map_err(|_| {
            Error::invalid("a recipient is not a public key as `age-keygen` prints it (age1...)")
        })
    }
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            PublicKey::X25519(key) => write!(f, "{key}"),
            PublicKey::PostQuantum(key) => write!(f, "{key}"),
        }
    }
}

/// A writer that encrypts if it has recipients. Its output is truncated unless
/// [`Encryptor::finish`] is called.
pub struct Encryptor<W: Write>(Output<W>);

enum Output<W> {
    Plain(W),
    Encrypted(StreamWriter<W>),
}

impl<W: Write> Encryptor<W> {
    /// Starts a stream that each of the recipients can decrypt.
    pub fn new(to: W, recipients: &[Recipient]) -> io::Result<Self> {
        if recipients.is_empty() {
            return Ok(Self(Output::Plain(to)));
        }
        let encryptor = age::Encryptor::with_recipients(recipients.iter().map(Recipient::key));
        let encryptor = encryptor.map_err(|error| match error {
            age::EncryptError::IncompatibleRecipients { .. } => {
                Error::invalid("either all recipients or none must be post-quantum keys")
            }
            other => Error::invalid(format!("cannot encrypt to the recipients: {other}")),
        })?;
        Ok(Self(Output::Encrypted(encryptor.wrap_output(to)?)))
    }

    /// Ends and flushes the stream.
    pub fn finish(self) -> io::Result<W> {
        let mut to = match self.0 {
            Output::Plain(to) => to,
            Output::Encrypted(stream) => stream.finish()?,
        };
        to.flush()?;
        Ok(to)
    }

    fn output(&mut self) -> &mut dyn Write {
        match &mut self.0 {
            Output::Plain(to) => to,
            Output::Encrypted(stream) => stream,
        }
    }
}

impl<W: Write> Write for Encryptor<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.output().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output().flush()
    }
}
