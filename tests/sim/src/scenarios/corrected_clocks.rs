//! Scenarios in which all clocks run two hours ahead and are corrected. A group that wrote an entry
//! meanwhile stays ahead of the others.

use std::time::Duration;

use api::auth::{ADMIN, Change, TokenHash};
use api::row::Lifetime;
use api::service::{Auth, Call, OutsideId, Range};
use api::{Condition, GroupId, RequestId};

use crate::frontend::COLLECTION;
use crate::node::millis;
use crate::scenario::Scenario;
use crate::scene::calls::{LONG_CALL, get, put};
use crate::scene::moves::{At, moving_row};
use crate::scene::{Checked, Scene, ensure, same};

/// Clocks that were wrong.
pub const ALL: [Scenario; 4] = [
    Scenario::pair("corrected_clocks_source_ahead", |scene| move_and_return(scene, true))
        .about("A move from a group whose time is ahead changes no TTL, and repeats no write"),
    Scenario::pair("corrected_clocks_target_ahead", |scene| move_and_return(scene, false))
        .about("A move to a group whose time is ahead changes no TTL, and repeats no write"),
    Scenario::new("corrected_clocks_restart", 3, restart)
        .about("A restart of an idle group whose time is ahead does not restart its TTLs"),
    Scenario::new("corrected_clocks_token", 3, token)
        .about("A token gets its lifetime although the meta group's time is ahead"),
];

const LEAD_MS: u64 = 7_200_000;
const TTL_MS: u64 = 40_000;

/// The time for every node to report its clock to all others.
const GOSSIP: Duration = Duration::from_millis(2_500);

/// How much more or less time than expected a row may have left.
const SLACK_MS: u64 = 500;

/// A row that was written with a TTL and an idempotency key.
struct TimedRow {
    key: String,
    /// The simulated time at which it should expire.
    due_ms: u64,
}

impl TimedRow {
    fn write(scene: &mut Scene<'_, '_>, key: String) -> Checked<Self> {
        let row = Self { key, due_ms: now_ms(scene) + TTL_MS };
        same("whether the first put is a replay", row.put(scene)?, false)?;
        Ok(row)
    }

    /// Returns whether the put was a replay.
    fn put(&self, scene: &mut Scene<'_, '_>) -> Checked<bool> {
        let request_id = Some(OutsideId::Client(RequestId::from_proxy(self.key.as_bytes())));
        let write = put(COLLECTION, &self.key, "v", Condition::Always);
        let write = write.with_lifetime(Lifetime::Ttl(TTL_MS)).or(Err("the TTL is invalid"))?;
        Ok(scene.write(0, Call { request_id, ..LONG_CALL }, write)??.replay)
    }

    /// The TTL according to a scan, which unlike a get never triggers the expiry.
    fn scanned_ttl(&self, scene: &mut Scene<'_, '_>) -> Checked<Option<u64>> {
        let rows = scene.scan(0, LONG_CALL, COLLECTION, Range::Keys(Default::default()))??;
        Ok(rows.iter().find(|row| row.key == self.key).and_then(|row| row.ttl_ms))
    }

    fn check(&self, scene: &mut Scene<'_, '_>, late_ms: u64) -> Checked {
        let left_ms = self.due_ms.saturating_sub(now_ms(scene));
        let expected = left_ms.saturating_sub(SLACK_MS)..left_ms + late_ms;
        let row = scene.read(0, LONG_CALL, get(COLLECTION, &self.key))??;
        for ttl_ms in [row.and_then(|row| row.ttl_ms), self.scanned_ttl(scene)?] {
            ensure(ttl_ms.is_some_and(|ttl_ms| expected.contains(&ttl_ms)), || {
                format!("{} has {ttl_ms:?} ms left instead of {expected:?}", self.key)
            })?;
        }
        same("whether a retry is a replay", self.put(scene)?, true)
    }
}

fn now_ms(scene: &Scene<'_, '_>) -> u64 {
    millis(scene.testbed.sim.elapsed())
}

/// Runs `write` while all clocks are ahead, and then corrects them.
fn with_wrong_clocks(
    scene: &mut Scene<'_, '_>,
    write: impl FnOnce(&mut Scene<'_, '_>) -> Checked,
) -> Checked {
    scene.testbed.nodes.iter().for_each(|node| node.set_skew_ms(LEAD_MS.cast_signed()));
    scene.pass(GOSSIP)?;
    write(scene)?;
    scene.testbed.nodes.iter().for_each(|node| node.set_skew_ms(0));
    scene.pass(GOSSIP)
}

fn lead_ms(scene: &mut Scene<'_, '_>, gid: GroupId) -> Checked<u64> {
    let leader = scene.leader_of(gid)?;
    let group = scene.testbed.node(leader).replica(gid).ok_or("the leader has no replica")?;
    scene.call(leader, async move |_| group.now_ms().saturating_sub(group.clock_ms()))
}

fn move_and_return(scene: &mut Scene<'_, '_>, is_source_ahead: bool) -> Checked {
    let trip = scene.next_trip()?;
    let [ahead, correct] =
        if is_source_ahead { [trip.from, trip.to] } else { [trip.to, trip.from] };
    with_wrong_clocks(scene, |scene| scene.fill(COLLECTION, &[scene.staying_row(ahead)?], 1))?;
    let difference_ms = lead_ms(scene, ahead)?.saturating_sub(lead_ms(scene, correct)?);
    ensure(difference_ms > LEAD_MS / 2, || format!("the groups differ by {difference_ms} ms"))?;

    let rows = [
        TimedRow::write(scene, moving_row())?,
        TimedRow::write(scene, scene.staying_row(trip.from)?)?,
        TimedRow::write(scene, scene.staying_row(trip.to)?)?,
    ];
    // The time of a group's last entry is now too old to stand for its current time.
    scene.pass(Duration::from_secs(3))?;
    scene.travel(trip, At::Import)?;
    let leader = scene.leader_of(trip.to)?;
    scene.crash(leader);
    scene.pass(Duration::from_secs(3))?;
    scene.start(leader);
    for gid in [trip.to, trip.from] {
        scene.move_to(gid)?;
        rows.iter().try_for_each(|row| row.check(scene, SLACK_MS))?;
    }
    for row in rows {
        scene.pass(Duration::from_millis(
            (row.due_ms + 2 * SLACK_MS).saturating_sub(now_ms(scene)),
        ))?;
        same("the TTL of a row that is due", row.scanned_ttl(scene)?, None)?;
    }
    Ok(())
}

fn restart(scene: &mut Scene<'_, '_>) -> Checked {
    with_wrong_clocks(scene, |scene| scene.fill(COLLECTION, &[moving_row()], 1))?;
    let row = TimedRow::write(scene, moving_row())?;
    scene.pass(Duration::from_secs(21))?;
    scene.restart_all();
    scene.quiesce()?;
    // The group loses the duration of the restart, and up to 5 s before it.
    row.check(scene, 10_000)
}

fn token(scene: &mut Scene<'_, '_>) -> Checked {
    let enable = Change::Enable { hash: TokenHash::of("first"), closed: false };
    with_wrong_clocks(scene, |scene| change_auth(scene, enable))?;
    let hash = TokenHash::of("second");
    let role = ADMIN.to_owned();
    change_auth(scene, Change::CreateToken { hash, role, name: None, ttl_ms: Some(TTL_MS) })?;
    let node = scene.testbed.node(0).running().ok_or("the node is down")?;
    let due_ms = scene.call(0, async move |_| node.wall_ms() + TTL_MS)?;
    let auth = scene.call(0, async |control| control.auth_store(LONG_CALL).await)??;
    let expires_ms = auth.token(&hash).and_then(|token| token.expires_ms).ok_or("no token")?;
    ensure(expires_ms.abs_diff(due_ms) < SLACK_MS, || {
        format!("the token expires at {expires_ms} instead of {due_ms}")
    })
}

fn change_auth(scene: &mut Scene<'_, '_>, change: Change) -> Checked {
    scene.call(0, async move |control| control.change_auth(LONG_CALL, change).await)??;
    Ok(())
}
