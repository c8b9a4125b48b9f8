//! Change: turns the verbs for nodes, groups, shards and settings into orders and lists.

use client::cluster::{Order, Overview};

use crate::change::obstacles;
use crate::cli::{Form, GroupVerb, NodeVerb, SettingsVerb, ShardVerb};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::overview;
use crate::run::order::carry_out;
use crate::run::{Contact, Done, read_failure};

pub(super) async fn node(contact: &Contact, verb: &NodeVerb, form: Form) -> Result<Done, Failure> {
    let (order, args) = match verb {
        NodeVerb::List => return list(contact, |it| overview::nodes(it, form)).await,
        NodeVerb::Drain { change, shrink: false } => (Order::Drain(change.name.clone()), change),
        NodeVerb::Drain { change, shrink: true } => (Order::Shrink(change.name.clone()), change),
        NodeVerb::Undrain(args) => (Order::Undrain(args.name.clone()), args),
        NodeVerb::Remove(args) => (Order::Remove(args.name.clone()), args),
    };
    carry_out(contact, &order, &args.flags, form).await
}

pub(super) async fn settings(
    contact: &Contact,
    verb: &SettingsVerb,
    form: Form,
) -> Result<Done, Failure> {
    let SettingsVerb::Set(args) = verb else {
        let overview = contact.client.overview().await.map_err(read_failure)?;
        return Ok(overview::settings(overview.settings, form).into());
    };
    let settings = args.settings().map_err(|message| Failure {
        exit: Exit::Usage,
        message,
        hint: "there are two settings: `rdbctl cluster set replicas=5 replace_after=10m`".into(),
    })?;
    carry_out(contact, &Order::Set(settings), &args.flags, form).await
}

pub(super) async fn group(
    contact: &Contact,
    verb: &GroupVerb,
    form: Form,
) -> Result<Done, Failure> {
    let (order, flags) = match verb {
        GroupVerb::List => return list(contact, |it| overview::groups(it, form)).await,
        GroupVerb::Add { replicas, flags } => (Order::AddGroup { replicas: *replicas }, flags),
        GroupVerb::Remove { change, last, confirm } => {
            let last = confirm.clone().filter(|_| *last);
            (Order::RemoveGroup { gid: change.group, last }, &change.flags)
        }
        GroupVerb::Keep(change) => (Order::KeepGroup(change.group), &change.flags),
    };
    carry_out(contact, &order, flags, form).await
}

pub(super) async fn shard(
    contact: &Contact,
    verb: &ShardVerb,
    form: Form,
) -> Result<Done, Failure> {
    let (order, flags) = match verb {
        ShardVerb::Move { shards, to, flags } => (Order::Pin { shards: *shards, to: *to }, flags),
        ShardVerb::Unpin { shards, flags } => (Order::Unpin(*shards), flags),
    };
    carry_out(contact, &order, flags, form).await
}

async fn list(contact: &Contact, show: impl Fn(&Overview) -> String) -> Result<Done, Failure> {
    let overview = contact.client.overview().await.map_err(read_failure)?;
    let note = Some(obstacles(&overview).join("\n")).filter(|note| !note.is_empty());
    Ok(Done { note, ..show(&overview).into() })
}
