//! Runs reads on the blocking pool, divides its threads among tenants, and stops abandoned reads.
//!
//! Each [`ReadClass`] has its own slots, of which a tenant may hold its share of the CPUs. The cost
//! of a read is unknown beforehand. If its tenant's slots are taken, it first runs in a second set
//! of slots, where it may read about one page. So only long reads wait for long reads.
//!
//! A read is interrupted at its deadline, or when its future is dropped. Its thread owns the slot,
//! so the read counts against its tenant until it has really stopped.

mod slots;
mod threads;

use std::sync::Arc;

use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use api::limits::SCANS_MAX;
use api::service::Tenant;
use api::{CollectionId, GroupId, Unavailable};
use state::Interrupt;

use slots::{Slot, Slots};
use threads::Threads;

/// The work of a short read, which is enough for a page with the most rows.
const SHORT_BYTES: i64 = 4 << 20;

/// The work of a read on a worker thread, which costs about as much as two thread switches.
const INLINE_BYTES: i64 = 32 << 10;

/// The most slots of one tenant, so that some remain for the others on any machine.
const TENANT_SLOTS_MAX: usize = SCANS_MAX * 3 / 4;

/// The most reads of one class that have started, and the most of one tenant. This keeps them from
/// filling a group's read round or the connection to a peer, which renewals and feeds need too.
const STARTED_MAX: usize = 4_096;
const TENANT_STARTED_MAX: usize = STARTED_MAX / 4;

/// Reads that never wait for those of another class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadClass {
    /// The reads that clients request.
    Rows,
    /// The results of transactions that have committed.
    Results,
    /// Pages of changes for watches. Their size is bounded, and a watch cannot skip one, so the
    /// deadline applies only until the first attempt starts.
    Changes,
}

/// What the scheduler knows of a read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadJob {
    pub(crate) class: ReadClass,
    pub(crate) tenant: Tenant,
    pub(crate) collection: CollectionId,
    /// The group that errors name.
    pub(crate) group: GroupId,
    pub(crate) deadline: Instant,
}

/// Schedules the reads of one node.
pub(crate) struct ReadScheduler {
    cpus: usize,
    threads: Arc<Threads>,
    rows: Queues,
    results: Queues,
    changes: Queues,
    feeds: Queues,
    operator: Queues,
}

/// The slots of one class.
struct Queues {
    started: Slots<Owner>,
    short: Slots<Owner>,
    long: Slots<Owner>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    Role(Tenant),
    Collection(CollectionId),
}

struct FireOnDrop(Interrupt);

/// Runs `read` on the calling thread, and abandons it if it needs more than [`INLINE_BYTES`].
pub(crate) fn try_inline<T>(read: impl FnOnce(&Interrupt) -> T) -> Option<T> {
    let interrupt = Interrupt::after(INLINE_BYTES);
    let result = read(&interrupt);
    (!interrupt.has_fired()).then_some(result)
}

impl ReadScheduler {
    pub(crate) fn new(cpus: usize) -> Arc<Self> {
        let queues = || Queues {
            started: Slots::new(STARTED_MAX),
            short: Slots::new(SCANS_MAX),
            long: Slots::new(SCANS_MAX),
        };
        Arc::new(Self {
            cpus: cpus.min(SCANS_MAX),
            threads: Arc::default(),
            rows: queues(),
            results: queues(),
            changes: queues(),
            feeds: queues(),
            operator: queues(),
        })
    }

    /// Waits until a read may join a read round, or be sent to another node.
    pub(crate) async fn admit(&self, job: ReadJob) -> Result<Slot, Unavailable> {
        job.wait_for(&self.queues(job).started, TENANT_STARTED_MAX).await
    }

    /// Runs `read`, which must pass the interrupt to its views. It may be called twice.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        job: ReadJob,
        read: impl Fn(&Interrupt) -> T + Send + 'static,
    ) -> Result<T, Unavailable> {
        let limit = (self.cpus * job.percent()).div_ceil(100).min(TENANT_SLOTS_MAX);
        if let Some(slot) = self.queues(job).long.try_acquire(job.owner(), limit) {
            return job.execute(&self.threads, slot, i64::MAX, read).await;
        }

        // A slow client does not poll its request, which must not hold a slot for that long.
        let scheduler = Arc::clone(self);
        let queued = tokio::spawn(async move {
            let threads = &scheduler.threads;
            let Queues { short, long, .. } = scheduler.queues(job);
            let slot = job.wait_for(short, (2 * limit).min(TENANT_SLOTS_MAX)).await?;
            let attempt = move |interrupt: &Interrupt| {
                let result = read(interrupt);
                if interrupt.has_fired() { Err(read) } else { Ok(result) }
            };

            match job.execute(threads, slot, SHORT_BYTES, attempt).await? {
                Ok(result) => Ok(result),
                Err(read) if job.class == ReadClass::Changes => {
                    job.execute(threads, long.acquire(job.owner(), limit).await, i64::MAX, read)
                        .await
                }
                Err(read) => {
                    job.execute(threads, job.wait_for(long, limit).await?, i64::MAX, read).await
                }
            }
        });
        AbortOnDropHandle::new(queued).await.unwrap_or(Err(Unavailable::Stopping))
    }

    fn queues(&self, job: ReadJob) -> &Queues {
        match (job.tenant, job.class) {
            (Tenant::Feed, _) => &self.feeds,
            (Tenant::Operator, ReadClass::Rows) => &self.operator,
            (_, ReadClass::Rows) => &self.rows,
            (_, ReadClass::Results) => &self.results,
            (_, ReadClass::Changes) => &self.changes,
        }
    }
}

impl ReadJob {
    fn owner(self) -> Owner {
        match self.tenant {
            Tenant::Role { .. } | Tenant::Operator => Owner::Role(self.tenant),
            Tenant::Unnamed | Tenant::Feed => Owner::Collection(self.collection),
        }
    }

    fn percent(self) -> usize {
        if let Tenant::Role { percent, .. } = self.tenant { percent.into() } else { 100 }
    }

    async fn wait_for(self, slots: &Slots<Owner>, limit: usize) -> Result<Slot, Unavailable> {
        let slot = timeout_at(self.deadline, slots.acquire(self.owner(), limit)).await;
        slot.map_err(|_| Unavailable::Busy { group: self.group })
    }

    /// Runs `read` on a thread, and interrupts it after `bytes_max` of work.
    async fn execute<T: Send + 'static>(
        self,
        threads: &Arc<Threads>,
        slot: Slot,
        bytes_max: i64,
        read: impl FnOnce(&Interrupt) -> T + Send + 'static,
    ) -> Result<T, Unavailable> {
        let interrupt = Interrupt::after(bytes_max);
        let _stop = FireOnDrop(interrupt.clone());
        let waited = self.deadline.saturating_duration_since(Instant::now());
        let reading = threads.run(slot, move || read(&interrupt));
        let result = if self.class == ReadClass::Changes {
            reading.await
        } else {
            let expired = Unavailable::Expired { group: self.group, waited };
            timeout_at(self.deadline, reading).await.map_err(|_| expired)?
        };
        result.ok_or(Unavailable::Stopping)
    }
}

impl Drop for FireOnDrop {
    fn drop(&mut self) {
        self.0.fire();
    }
}

#[cfg(test)]
mod tests;
