//! Runs MinIO, a real S3 server, on loopback. Only the tests in `backups::s3` may use it.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use archive::{Credentials, Destination, Location, S3Options};
use pki::{Ca, Leaf};
use tempfile::TempDir;
use tokio::net::TcpStream;

use crate::deadline::until;
use crate::ports;
use crate::process::Process;
pub use crate::tools::program;

/// The bucket that each server starts with.
pub const BUCKET: &str = "backups";

/// The server's secret key, which must appear in no output.
pub const SECRET_KEY: &str = "s3-secret-of-the-test";

/// The id of that key.
pub const KEY_ID: &str = "testkey";

const START_MAX: Duration = Duration::from_secs(120);

/// A server with an empty [`BUCKET`]. Dropping it kills the process, and deletes its files.
#[derive(Debug)]
pub struct S3Server {
    _process: Process,
    folder: TempDir,
    port: u16,
    ca: Option<PathBuf>,
}

impl S3Server {
    /// Starts a server with plain HTTP.
    pub async fn start() -> Self {
        Self::launch(TempDir::new().expect("a temporary folder"), None).await
    }

    /// Starts a server with a certificate from a private CA.
    pub async fn start_with_tls() -> Self {
        let folder = TempDir::new().expect("a temporary folder");
        let certs = folder.path().join("certs");
        fs::create_dir(&certs).expect("the folder is writable");
        let ca = Ca::generate();
        let leaf = ca.issue(&Leaf::localhost());
        for (name, pem) in
            [("public.crt", &leaf.cert.pem()), ("private.key", &leaf.key_pem), ("ca.pem", &ca.pem)]
        {
            fs::write(certs.join(name), pem).expect("the folder is writable");
        }
        Self::launch(folder, Some(certs.join("ca.pem"))).await
    }

    async fn launch(folder: TempDir, ca: Option<PathBuf>) -> Self {
        fs::create_dir_all(folder.path().join("data").join(BUCKET)).expect("a writable folder");
        let port = ports::free(1).expect("a free port");
        let address = format!("127.0.0.1:{port}");
        let mut minio = Command::new(program("minio"));
        minio.args(["server", "--quiet", "--certs-dir", "certs", "--address", &address, "data"]);
        minio.current_dir(&folder).env_clear().env("HOME", folder.path());
        minio.envs([("MINIO_ROOT_USER", KEY_ID), ("MINIO_ROOT_PASSWORD", SECRET_KEY)]);
        // Without its update check and its console, it contacts nothing and opens one port.
        minio.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        let process = Process::start(&mut minio).expect("MinIO starts");
        let server = Self { _process: process, folder, port, ca };
        let keys = server.env().map(|(name, value)| format!("{name}={value}\n")).concat();
        fs::write(server.credentials_file(), keys).expect("the folder is writable");
        let bucket = server.destination("");
        until("the start of MinIO", START_MAX, || async {
            TcpStream::connect(&address).await.map_err(|error| error.to_string())?;
            bucket.list("").await.map_err(|error| error.to_string())
        })
        .await;
        server
    }

    /// Returns the `s3://` URL of a prefix in the bucket.
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// Returns the server's URL.
    pub fn endpoint(&self) -> String {
        let origin = if self.ca.is_some() { "https://localhost" } else { "http://127.0.0.1" };
        format!("{origin}:{}", self.port)
    }

    /// Returns a file with the credentials.
    pub fn credentials_file(&self) -> PathBuf {
        self.folder.path().join("credentials")
    }

    /// Returns the credentials as environment variables.
    pub fn env(&self) -> [(&'static str, &'static str); 2] {
        [("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET_KEY)]
    }

    /// Returns the settings that reach this server.
    pub fn options(&self) -> S3Options {
        S3Options {
            endpoint: Some(self.endpoint().parse().expect("a valid endpoint")),
            ca: self.ca.clone(),
            credentials: Credentials::File(self.credentials_file()),
            ..S3Options::default()
        }
    }

    /// Returns a prefix in the bucket as a destination.
    pub fn destination(&self, prefix: &str) -> Arc<dyn Destination> {
        let location: Location = self.url(prefix).parse().expect("a valid prefix");
        location.connect(&self.options()).expect("valid settings")
    }

    /// Counts the multipart uploads that were neither completed nor aborted.
    pub fn open_uploads(&self) -> usize {
        let children = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
        let objects = children(self.folder.path().join("data/.minio.sys/multipart"));
        objects.flat_map(|object| children(object.path())).count()
    }
}
