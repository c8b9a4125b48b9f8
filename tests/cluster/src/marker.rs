//! Edits the marker file of a group's state, to simulate a crash of the machine.

use std::io;
use std::path::Path;

use serde_json::Value;

/// Makes the marker at `path` say that the state was open on another boot.
pub fn forge_boot(path: &Path) -> io::Result<()> {
    let text = disk::sealed::read(path)?.ok_or(io::ErrorKind::NotFound)?;
    let mut marker: Value = serde_json::from_slice(&text)?;
    let boot = marker.get_mut("boot_id").ok_or(io::ErrorKind::InvalidData)?;
    *boot = Value::from("another boot");
    Ok(disk::sealed::write(path, marker.to_string().as_bytes())?)
}
