//! Build: a running group's state to a new snapshot.
//!
//! Runs beside the state thread: the copy reads one transaction, while later
//! entries are applied. The environment cannot close while it is copied.
//!
//! What is copied is packed at once. A copy of its own on the disk would need as much room
//! as the state again, and the log's syncs would wait for it to be written.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::thread;

use disk::fault::OrFault;
use disk::file::rename_durably;
use disk::{Environment, Fault, pages};
use failpoints::CrashPoint;

use super::{Header, SnapshotFile, pack};
use crate::store::Shared;
use crate::system;

/// Builds a snapshot of what is applied now, keeps it and prunes old ones.
pub(crate) fn build(shared: &Shared) -> Result<SnapshotFile, Fault> {
    let shelf = &shared.shelf;
    let _one_at_a_time = shelf.building.lock();
    let workdir = shared.folder.workdir("build")?;
    let packed = {
        let _environment_stays = shelf.copying.lock();
        let environment = shared.gate.environment()?;
        let packed = pack_copy(shared, &environment, &workdir.join("packed"))?;
        // An inspecting process that was killed must not hold pages for ever.
        let _cleared = environment
            .heed()
            .clear_stale_readers()
            .or_fault("clear readers", workdir.as_path())?;
        packed
    };
    shared.steps.reach(CrashPoint::SnapshotSynced)?;

    let place = shelf.place(&packed);
    rename_durably(packed.path(), &place)?;
    let kept = packed.moved_to(place);
    shelf.add(kept.clone());
    shared.steps.reach(CrashPoint::SnapshotNamed)?;

    shelf.prune()?;
    shared.folder.clear(&workdir)?;
    shared.steps.reach(CrashPoint::SnapshotPruned)?;
    Ok(kept)
}

/// Packs the last commit into the new file `to` while it is copied.
fn pack_copy(shared: &Shared, environment: &Environment, to: &Path) -> Result<SnapshotFile, Fault> {
    environment.read_ahead()?;
    thread::scope(|scope| {
        let (copy, end) = io::pipe().or_fault("make pipe", to)?;
        let mut copy = BufReader::with_capacity(1 << 18, copy);
        // N2: no commit may fall between reading the position and the start of the copy.
        let nothing_is_committed = shared.shelf.committing.lock();
        let position = {
            let view = shared.gate.view()?;
            system::read_position(&view.tables, &view.txn)?
        };
        let copying = scope.spawn(move || {
            let mut end = File::from(OwnedFd::from(end));
            shared.options.flush.copy(environment, &mut end)
        });
        let start = pages::Start::read(&mut copy, environment.path());
        drop(nothing_is_committed);

        let packed = start.and_then(|start| {
            let header = Header {
                cluster: shared.options.cluster,
                group: shared.options.group,
                last: position.last,
                membership: position.membership,
                raw_bytes: start.file_bytes,
            };
            let rest = WhileOpen { copy: &mut copy, shared };
            pack::pack(&mut start.bytes.chain(rest), &header, to)
        });
        // LMDB writes to the end, whether or not it could be packed.
        let _left = io::copy(&mut copy, &mut io::sink()).or_fault("read copy", to)?;
        // The copy's error comes first: it is the cause if packing failed too.
        copying.join().expect("nothing in a copy panics")?;
        packed
    })
}

/// A copy that breaks off when the store is closed: a node that is told to stop does not
/// wait for a snapshot.
struct WhileOpen<'s, R> {
    copy: R,
    shared: &'s Shared,
}

impl<R: Read> Read for WhileOpen<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.shared.health.check()?;
        self.copy.read(buffer)
    }
}
