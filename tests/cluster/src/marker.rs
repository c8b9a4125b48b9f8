//! Edits the marker file of a group's state, to simulate a power loss under release 0.4.0.

use std::io;
use std::path::Path;

use serde_json::Value;

/// Makes the marker at `path` say that the state had unsynced commits on another boot.
pub fn forge_boot(path: &Path) -> io::Result<()> {
    let text = disk::sealed::read(path)?.ok_or(io::ErrorKind::NotFound)?;
    let mut marker: Value = serde_json::from_slice(&text)?;
    let boot = marker.get_mut("boot_id").ok_or(io::ErrorKind::InvalidData)?;
    *boot = Value::from("another boot");
    *marker.get_mut("clean").ok_or(io::ErrorKind::InvalidData)? = Value::from(false);
    Ok(disk::sealed::write(path, marker.to_string().as_bytes())?)
}
