//! Scenarios in which a watch resumes after a gap: it must continue exactly, or be `compacted`.

use std::future::ready;
use std::time::Duration;

use api::collection::History;
use api::row::KeyRange;
use api::service::{Collections, RequestError, Watch, WatchRequest};
use api::shard::for_key;
use api::{Condition, GroupId};
use futures::TryStreamExt;
use oracle::coordination::protocol::{Message, Response};

use crate::coordination::adapter::{self, settings};
use crate::scenario::Scenario;
use crate::scene::calls::{CallResult, LONG_CALL, put};
use crate::scene::moves::{moving_rows, shard};
use crate::scene::{Checked, Scene, ensure, same};

/// Cursors of watches.
pub const ALL: [Scenario; 5] = [
    Scenario::new("cursor_of_a_dropped_collection", 3, dropped_collection)
        .about("A cursor of a dropped ordered collection does not resume in its successor"),
    Scenario::pair("cursor_follows_a_move", follows_a_move)
        .about("A hashed watch misses no change after its shard moves to a quieter group"),
    Scenario::pair("cursor_across_disabled_history", disabled_history)
        .about("A cursor from before history was disabled is compacted, also after a move"),
    Scenario::new("cursor_in_the_future", 3, in_the_future)
        .about("A cursor above the current revision fails, but not one above a lagging replica's"),
    Scenario::new("cursor_catches_up", 3, catches_up)
        .about("A resumed watch without events says at once that it has reached the present"),
];

const WATCHED: &str = "watched";

/// How long a watch collects messages, and how long groups take to follow a history setting.
const SETTLING: Duration = Duration::from_millis(1_500);

/// Enough writes to take one group's versions past those of starting history twice in the other.
const BUSY_WRITES: usize = 1_200;

fn dropped_collection(scene: &mut Scene<'_, '_>) -> Checked {
    create(scene, true)?;
    write(scene, "old")?;
    let cursor = current_cursor(scene, "old")?;
    scene.drop_collection(0, LONG_CALL, WATCHED)??;
    create(scene, true)?;
    write(scene, "new")?;
    is_compacted(&watch(scene, "old", Some(cursor))?)
}

fn in_the_future(scene: &mut Scene<'_, '_>) -> Checked {
    create(scene, true)?;
    write(scene, "row")?;
    scene.seat(&[(GroupId::META, 1), (GroupId(1), 1)])?;
    scene.cut(0);
    let written = scene.write(1, LONG_CALL, put(WATCHED, "row", "x", Condition::Always))??;
    let current = written.result.version();
    scene.join(0);
    watch(scene, "row", Some(current.to_string()))??;
    let error = watch(scene, "row", Some((current + 1).to_string()))?.err();
    same("the watch's error", error, Some(RequestError::FutureRevision { current }))?;

    let unchecked = WatchRequest::after(WATCHED, KeyRange::default(), current + 1);
    let error = scene.call(0, async move |control| {
        control.watch(LONG_CALL, unchecked).await?.try_for_each(|_| ready(Ok(()))).await
    })?;
    same("the stream's error", error, Err(RequestError::FutureRevision { current }))
}

fn catches_up(scene: &mut Scene<'_, '_>) -> Checked {
    create(scene, true)?;
    let first = write(scene, "quiet")?;
    let last = write(scene, "other")?;

    // The watch ends long before a periodic message is due.
    let messages = watch(scene, "quiet", Some(first.to_string()))??;
    let cursor = messages.last().map(|message| message.cursor.clone());
    same("the last cursor", cursor, Some(last.to_string()))
}

fn follows_a_move(scene: &mut Scene<'_, '_>) -> Checked {
    let (key, cursor, quiet) = watch_in_a_busy_group(scene)?;
    scene.move_to(quiet)?;
    let version = write(scene, &key)?;
    let versions = watch(scene, &key, Some(cursor))?.map(|messages| {
        let events = messages.iter().flat_map(|message| &message.events);
        events.map(|event| event.row.version).collect()
    });
    same("the versions after the cursor", versions, Ok(vec![version]))
}

fn disabled_history(scene: &mut Scene<'_, '_>) -> Checked {
    let (key, cursor, quiet) = watch_in_a_busy_group(scene)?;
    set_history(scene, History::Disabled)?;
    write(scene, &key)?;
    scene.move_to(quiet)?;
    set_history(scene, settings(false).history)?;
    is_compacted(&watch(scene, &key, Some(cursor))?)
}

/// Returns a key in the moving shard, a cursor far above its sequence, and the other group.
fn watch_in_a_busy_group(scene: &mut Scene<'_, '_>) -> Checked<(String, String, GroupId)> {
    let (meta, key) = (scene.meta(), moving_rows(WATCHED, "row", 1).concat());
    let busy = meta.owner(shard()).ok_or("the shard has no group")?;
    let stays = |row: &String| {
        let its = for_key(WATCHED, row.as_bytes());
        its != shard() && meta.owner(its) == Some(busy)
    };
    let other = (0..u16::MAX).map(|n| format!("busy-{n}")).find(stays).ok_or("no row stays")?;
    create(scene, false)?;
    scene.pass(SETTLING)?;
    scene.write_all(vec![put(WATCHED, &other, "x", Condition::Always); BUSY_WRITES])?;
    let cursor = current_cursor(scene, &key)?;
    Ok((key, cursor, GroupId(3 - busy.0)))
}

fn create(scene: &mut Scene<'_, '_>, ordered: bool) -> Checked {
    let settings = Some(settings(ordered));
    scene.call(0, async move |it| {
        it.create_collection(LONG_CALL, WATCHED.into(), settings).await
    })??;
    Ok(())
}

fn set_history(scene: &mut Scene<'_, '_>, history: History) -> Checked {
    scene.call(0, async move |it| it.set_history(LONG_CALL, WATCHED.into(), history).await)??;
    scene.pass(SETTLING)
}

fn write(scene: &mut Scene<'_, '_>, key: &str) -> Checked<u64> {
    Ok(scene.write(0, LONG_CALL, put(WATCHED, key, "x", Condition::Always))??.result.version())
}

fn watch(scene: &mut Scene<'_, '_>, key: &str, cursor: Option<String>) -> CallResult<Vec<Message>> {
    let request = WatchRequest::new(WATCHED, KeyRange::key(key.to_owned().into()), cursor);
    match scene.call(0, async move |it| adapter::watch(&*it, LONG_CALL, request, SETTLING).await)? {
        Ok(Response::Messages(messages)) => Ok(Ok(messages)),
        Ok(other) => Err(format!("the watch ended with {other:?}").as_str().into()),
        Err(error) => Ok(Err(error)),
    }
}

fn current_cursor(scene: &mut Scene<'_, '_>, key: &str) -> Checked<String> {
    Ok(watch(scene, key, None)??.pop().ok_or("a watch had no message")?.cursor)
}

fn is_compacted(resumed: &Result<Vec<Message>, RequestError>) -> Checked {
    let is_compacted = matches!(resumed, Err(RequestError::Compacted { .. }));
    ensure(is_compacted, || format!("the watch resumed across a gap: {resumed:?}"))
}
