//! Hand-written TLS `ClientHello` messages.
//!
//! They offer old versions and weak cipher suites, so that tests do not depend on whether the
//! machine's TLS tools still support those.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The version and cipher suites that a client offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    version: u16,
    suites: &'static [u16],
}

/// Suites that any TLS 1.2 server with an ECDSA key accepts.
const GOOD: &[u16] = &[0xc02b, 0xc02c, 0xcca9, 0xc009, 0xc00a];
/// No encryption, no authentication, export, RC4, DES, CBC, and RSA without secrecy.
const WEAK: &[u16] =
    &[0x0001, 0x0002, 0x0003, 0x0005, 0x000a, 0x0034, 0x002f, 0x009c, 0xc007, 0xc008, 0xc009];

const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const CLIENT_HELLO: u8 = 1;
/// Groups, point formats and signatures, as TLS 1.2 wants them for keys on curves.
const EXTENSIONS: &[u8] = &[
    0x00, 0x0a, 0, 6, 0, 4, 0x00, 0x1d, 0x00, 0x17, // X25519, P-256
    0x00, 0x0b, 0, 2, 1, 0, // uncompressed
    0x00, 0x0d, 0, 6, 0, 4, 0x04, 0x03, 0x02, 0x03, // ECDSA with SHA-256, with SHA-1
];

impl Hello {
    /// TLS 1.0 and nothing newer.
    pub const TLS_1_0: Self = Self { version: 0x0301, suites: GOOD };
    /// TLS 1.1 and nothing newer.
    pub const TLS_1_1: Self = Self { version: 0x0302, suites: GOOD };
    /// TLS 1.2 with only weak suites.
    pub const WEAK: Self = Self { version: 0x0303, suites: WEAK };
    /// TLS 1.2 with strong suites.
    pub const TLS_1_2: Self = Self { version: 0x0303, suites: GOOD };

    /// Sends the hello. Describes the server's next record, or returns its alert as an error.
    pub(crate) async fn send(self, tcp: &mut TcpStream) -> std::io::Result<String> {
        tcp.write_all(&self.record()).await?;
        let mut head = [0; 5];
        tcp.read_exact(&mut head).await?;
        let [kind, _, _, high, low] = head;
        let mut body = vec![0; usize::from(u16::from_be_bytes([high, low]))];
        tcp.read_exact(&mut body).await?;
        match (kind, &*body) {
            (ALERT, [_, description, ..]) => {
                Err(std::io::Error::other(format!("alert {description}")))
            }
            (HANDSHAKE, _) => Ok("it goes on".to_owned()),
            _ => Ok(format!("{head:?} {body:?}")),
        }
    }

    fn record(self) -> Vec<u8> {
        let suites: Vec<u8> = self.suites.iter().flat_map(|suite| suite.to_be_bytes()).collect();
        let random = [0x5a; 32];
        let body = [
            &self.version.to_be_bytes()[..],
            &random,
            &[0],
            &long(&suites),
            // Not compressed.
            &[1, 0],
            &long(EXTENSIONS),
        ]
        .concat();
        let message = [&[CLIENT_HELLO, 0][..], &long(&body)].concat();
        // Records of a first hello are of TLS 1.0, whatever it offers.
        [&[HANDSHAKE, 3, 1][..], &long(&message)].concat()
    }
}

/// Prefixes `bytes` with their length in two bytes.
fn long(bytes: &[u8]) -> Vec<u8> {
    let length = u16::try_from(bytes.len()).expect("a hello is short").to_be_bytes();
    [&length[..], bytes].concat()
}
