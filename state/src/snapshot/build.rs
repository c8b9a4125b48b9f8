//! Builds a snapshot of a running group's state.
//!
//! The build runs concurrently with the state thread: it copies one read transaction while later
//! entries are applied. The environment cannot close during the copy.
//!
//! The copy is streamed straight into the compressor. A temporary copy on disk would need as much
//! space as the state itself, and the log's syncs would have to wait for it to be written.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::thread;

use disk::fault::OrFault;
use disk::file::rename_durably;
use disk::pages::CompactCopy;
use disk::{Environment, Fault};
use failpoints::CrashPoint;

use super::{Header, SnapshotFile, pack};
use crate::store::Shared;
use crate::system;

/// Builds a snapshot of the applied state, stores it, and prunes old snapshots.
pub(crate) fn build(shared: &Shared) -> Result<SnapshotFile, Fault> {
    let snapshots = &shared.snapshots;
    let _one_at_a_time = snapshots.building.lock();
    let workdir = shared.folder.workdir("build")?;
    let packed = {
        let _environment_stays = snapshots.copying.lock();
        let environment = shared.gate.environment()?;
        let packed = pack_copy(shared, &environment, &workdir.join("packed"))?;
        // The reader slot of a killed `rdb inspect` process must not pin pages forever.
        let _cleared = environment
            .heed()
            .clear_stale_readers()
            .or_fault("clear readers", workdir.as_path())?;
        packed
    };
    shared.steps.reach(CrashPoint::SnapshotSynced)?;

    let place = snapshots.place(&packed);
    rename_durably(packed.path(), &place)?;
    let kept = packed.moved_to(place);
    snapshots.add(kept.clone());
    shared.steps.reach(CrashPoint::SnapshotNamed)?;

    snapshots.prune()?;
    shared.folder.clear(&workdir)?;
    shared.steps.reach(CrashPoint::SnapshotPruned)?;
    Ok(kept)
}

/// Copies the last commit, and compresses it into the new file `to` as it is copied.
fn pack_copy(shared: &Shared, environment: &Environment, to: &Path) -> Result<SnapshotFile, Fault> {
    environment.read_ahead()?;
    thread::scope(|scope| {
        let (copy, end) = io::pipe().or_fault("create pipe", to)?;
        let mut copy = BufReader::with_capacity(1 << 18, copy);
        // N2: no commit may fall between reading the position and the start of the copy.
        let nothing_is_committed = shared.snapshots.committing.lock();
        let position = {
            let view = shared.gate.view()?;
            system::read_position(&view.tables, &view.txn)?
        };
        let copying = scope.spawn(move || {
            let mut end = File::from(OwnedFd::from(end));
            shared.options.flush.copy(environment, &mut end)
        });
        let opened = CompactCopy::open(&mut copy, environment.path());
        drop(nothing_is_committed);

        let packed = opened.and_then(|copy| {
            let header = Header {
                cluster: shared.options.cluster,
                group: shared.options.group,
                last: position.last,
                membership: position.membership,
                raw_bytes: copy.file_bytes(),
            };
            pack::pack(&mut WhileOpen { copy, shared }, &header, to)
        });
        // Drain the pipe, because LMDB writes the whole copy even if packing failed.
        let _left = io::copy(&mut copy, &mut io::sink()).or_fault("read copy", to)?;
        // The copy's error comes first: it is the cause if packing failed too.
        copying.join().expect("the copy thread does not panic")?;
        packed
    })
}

/// A reader that fails once the store is closed, so that a stopping node does not wait for a
/// snapshot.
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
