//! The one-time admin code, which identifies the operator where no client certificate can.
//!
//! The code is a secret in the node's data directory. It buys one admin token, after which the
//! node writes a new code to the file.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use api::auth::TokenHash;
use parking_lot::Mutex;

/// A node's one-time code.
#[derive(Debug)]
pub(crate) struct AdminCode {
    file: PathBuf,
    /// Held while the file is written, on a blocking thread.
    known: Mutex<Known>,
}

/// The hashes of the codes that are accepted.
#[derive(Debug, Default)]
struct Known {
    /// The code in the file.
    fresh: Option<TokenHash>,
    /// The previous code and the token that it bought, so that the request can be retried.
    spent: Option<(TokenHash, TokenHash)>,
}

impl AdminCode {
    /// Writes the first code. If that fails, as on a full disk, the node starts without one.
    pub(crate) fn new(file: PathBuf) -> Self {
        let code = Self { file, known: Mutex::default() };
        code.renew(&mut code.known.lock());
        code
    }

    /// Spends `code` on a token, and returns whether it was valid. Blocks on the disk.
    pub(crate) fn spend(&self, code: &[u8], token: TokenHash) -> bool {
        let code = TokenHash::of(code);
        let mut known = self.known.lock();
        if known.fresh == Some(code) {
            known.spent = Some((code, token));
            self.renew(&mut known);
        }
        known.spent == Some((code, token))
    }

    fn renew(&self, known: &mut Known) {
        let code = hex::encode(rand::random::<[u8; 32]>());
        let written = self.write(&code);
        known.fresh = written.is_ok().then(|| TokenHash::of(code));
        if let Err(error) = written {
            tracing::warn!(file = %self.file.display(), %error, "cannot write the one-time code");
        }
    }

    /// Creates a new file, so that no other process has it open. A restart replaces the file, so
    /// it needs no sync.
    fn write(&self, code: &str) -> io::Result<()> {
        let _absent = fs::remove_file(&self.file);
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&self.file)?;
        file.write_all(format!("{code}\n").as_bytes())
    }
}
