//! Code: a secret in the node's data directory, which shows the operator where no certificate can.
//!
//! It is good for one administrator's token. Then the file has the next one.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use api::auth::TokenHash;
use parking_lot::Mutex;

/// The code of one node.
#[derive(Debug)]
pub(crate) struct AdminCode {
    file: PathBuf,
    /// Held while the file is written, on a blocking thread.
    known: Mutex<Known>,
}

/// Hashes of codes.
#[derive(Debug, Default)]
struct Known {
    /// Of the one in the file.
    fresh: Option<TokenHash>,
    /// Of the one before, with the token that it was spent on: that request may be repeated.
    spent: Option<(TokenHash, TokenHash)>,
}

impl AdminCode {
    /// Writes the first one. A node on a full disk starts without.
    pub(crate) fn new(file: PathBuf) -> Self {
        let code = Self { file, known: Mutex::default() };
        code.renew(&mut code.known.lock());
        code
    }

    /// Spends `code` on a token, if it is the right one. Blocks on the disk.
    pub(super) fn spend(&self, code: &[u8], token: TokenHash) -> bool {
        let (code, mut known) = (TokenHash::of(code), self.known.lock());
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

    /// A new file, which nobody else can have open. A restart replaces it, so it needs no sync.
    fn write(&self, code: &str) -> io::Result<()> {
        let _absent = fs::remove_file(&self.file);
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&self.file)?;
        file.write_all(format!("{code}\n").as_bytes())
    }
}
