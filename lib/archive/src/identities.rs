//! Loads private keys of age, and decrypts backups with them.

use std::fmt;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use age::{DecryptError, Decryptor, Identity};

use crate::{Error, ErrorKind, secret_file};

/// The first bytes of an encrypted file.
const MAGIC: &str = "age-encryption.org/";

/// The size of the chunks that age encrypts.
const BUFFER_BYTES: usize = 64 << 10;

/// The decrypted content of a backup file.
pub type Input = Box<dyn BufRead + Send>;

const IS_ENCRYPTED: &str = "the file is encrypted; decrypt it with `age -d` first";

type PrivateKey = Arc<dyn Identity + Send + Sync>;

/// The private keys to try on an encrypted backup.
#[derive(Clone, Default)]
pub struct Identities(Vec<PrivateKey>);

/// Explains age's error for a chunk that fails authentication.
struct Decrypted<R>(R);

/// Whether a private key was pasted into this text, which must then not be shown.
pub(crate) fn has_private_key(text: &str) -> bool {
    let text = text.to_ascii_uppercase();
    text.contains("AGE-SECRET-KEY-1") || text.contains("AGE-SECRET-KEY-PQ-1")
}

impl Identities {
    /// Reads files that `age-keygen` wrote. Each may have several keys.
    pub fn load(files: &[PathBuf]) -> Result<Self, Error> {
        let mut keys = Vec::new();
        for file in files {
            if has_private_key(&file.to_string_lossy()) && !file.exists() {
                return Err(Error::invalid("an identity must be a file, not the key itself"));
            }
            let parsed = Self::read(file).map_err(|reason| {
                Error::new(ErrorKind::Identity, reason).during("read the identity", file.display())
            })?;
            keys.extend(parsed.0);
        }
        Ok(Self(keys))
    }

    pub(crate) fn from_key(key: impl Identity + Send + Sync + 'static) -> Self {
        Self(vec![Arc::new(key)])
    }

    fn read(file: &Path) -> Result<Self, String> {
        let bytes = secret_file::read(file).map_err(|error| error.to_string())?;
        // An encrypted file is binary, so decoding it would fail with a misleading message.
        if bytes.starts_with(MAGIC.as_bytes()) {
            return Err(IS_ENCRYPTED.to_owned());
        }

        Self::parse(&text::decode(&bytes).map_err(|error| error.to_string())?)
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text.starts_with("-----BEGIN AGE") {
            return Err(IS_ENCRYPTED.to_owned());
        }
        let mut keys: Vec<PrivateKey> = Vec::new();
        for (number, line) in secret_file::lines(text) {
            if let Ok(key) = line.parse::<age::x25519::Identity>() {
                keys.push(Arc::new(key));
            } else if let Ok(key) = line.parse::<age::pq::Identity>() {
                keys.push(Arc::new(key));
            } else if line.starts_with("age1") {
                return Err(format!("line {number} is a public key, not a private key"));
            } else if !line.starts_with("Public key: ") {
                // `age-keygen > FILE 2>&1` adds a line with that prefix.
                return Err(format!("line {number} is not a private key from `age-keygen`"));
            }
        }
        if keys.is_empty() { Err("the file has no private key".to_owned()) } else { Ok(Self(keys)) }
    }

    /// Decrypts a stream while it is read. A stream that is not encrypted passes through.
    pub fn decrypt(&self, from: impl Read + Send + 'static) -> Result<Input, Error> {
        self.decrypt_boxed(Box::new(from))
    }

    fn decrypt_boxed(&self, mut from: Box<dyn Read + Send>) -> Result<Input, Error> {
        let mut start = Vec::new();
        from.by_ref().take(MAGIC.len() as u64).read_to_end(&mut start)?;
        let is_encrypted = start == MAGIC.as_bytes();
        let input = BufReader::with_capacity(BUFFER_BYTES, Cursor::new(start).chain(from));
        if !is_encrypted {
            return Ok(Box::new(input));
        }
        if self.0.is_empty() {
            let message = "the backup is encrypted, and no identity was given";
            return Err(Error::new(ErrorKind::Identity, message));
        }
        let keys = self.0.iter().map(|key| &**key as &dyn Identity);
        let stream = Decryptor::new_buffered(input).and_then(|header| header.decrypt(keys));
        let decrypted = Decrypted(stream.map_err(header_error)?);
        Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, decrypted)))
    }
}

fn header_error(error: DecryptError) -> Error {
    match error {
        DecryptError::NoMatchingKeys => Error::new(
            ErrorKind::Identity,
            "the identity does not match any key that the backup is encrypted to",
        ),
        DecryptError::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            backup::Error::Cut.into()
        }
        DecryptError::Io(error) => error.into(),
        _ => backup::Error::Damaged("its encryption header is invalid".to_owned()).into(),
    }
}

impl<R: Read> Read for Decrypted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| match error.kind() {
            kind @ io::ErrorKind::InvalidData => {
                io::Error::new(kind, "the encrypted file is truncated or modified")
            }
            _ => error,
        })
    }
}

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identities({} keys)", self.0.len())
    }
}
