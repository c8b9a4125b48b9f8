//! Reads the state of local TCP connections from `/proc/net/tcp`.

use std::fs;
use std::net::SocketAddr;

/// The state's code in `/proc/net/tcp`.
const ESTABLISHED: &str = "01";
const READINGS: usize = 3;

/// The number of bytes in the send queue of the socket from `local` to `remote`, or `None` if the
/// connection is no longer established.
///
/// The kernel does not write the list atomically, so a line may be missing while other connections
/// open and close. The list is therefore read several times before this returns `None`.
pub fn unsent(local: SocketAddr, remote: SocketAddr) -> Option<u64> {
    let ends = [kernel_text(local), kernel_text(remote)];
    (0..READINGS).find_map(|_| {
        let all = fs::read_to_string("/proc/net/tcp").expect("a list of connections");
        all.lines().find_map(|line| unsent_between(line, &ends))
    })
}

fn unsent_between(line: &str, ends: &[String; 2]) -> Option<u64> {
    let mut fields = line.split_whitespace().skip(1);
    let is_theirs = ends.iter().all(|end| fields.next() == Some(end));
    let is_open = fields.next() == Some(ESTABLISHED);
    let (unsent, _unread) = fields.next().filter(|_| is_theirs && is_open)?.split_once(':')?;
    u64::from_str_radix(unsent, 16).ok()
}

/// An IPv4 address as a number in the machine's own order of bytes, and its port.
#[expect(clippy::host_endian_bytes, reason = "the kernel on this machine wrote it")]
fn kernel_text(address: SocketAddr) -> String {
    let SocketAddr::V4(address) = address else { panic!("{address} is not of IPv4") };
    format!("{:08X}:{:04X}", u32::from_ne_bytes(address.ip().octets()), address.port())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn the_far_end_is_open_until_it_is_dropped() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut far, _) = listener.accept().unwrap();
        let ends = (near.peer_addr().unwrap(), near.local_addr().unwrap());
        assert_eq!(unsent(ends.0, ends.1), Some(0));
        far.set_nonblocking(true).unwrap();
        while far.write(&[0; 4096]).is_ok() {}
        assert!(unsent(ends.0, ends.1) > Some(0));
        drop(far);
        assert_eq!(unsent(ends.0, ends.1), None);
    }
}
