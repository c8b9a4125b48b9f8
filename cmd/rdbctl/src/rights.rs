//! Rights: roles, tokens, certificates and the audit log, as text. Pure.

use api::rights::audit::time_text;
use client::auth::{Binding, Changed, Listed, Named, NewToken, Record, Role};
use serde::Serialize;
use serde_json::{Value, json};

use crate::cli::OutputFormat;
use crate::table::{Table, escape_field, or_dash};

/// What goes to stdout, which is the secret alone unless JSON is asked for, and a note.
#[must_use]
pub fn new_token(
    NewToken { id, token, changed }: &NewToken,
    format: OutputFormat,
) -> (String, String) {
    let text = match format {
        OutputFormat::Table | OutputFormat::Plain => token.clone(),
        OutputFormat::Json | OutputFormat::Ndjson => {
            json!({"id": id, "token": token, "unconfirmed": changed.unconfirmed}).to_string()
        }
    };
    (text + "\n", format!("keep token {id}: it cannot be shown again{}", unconfirmed(changed)))
}

/// That `what` was done, and which nodes may not know it.
#[must_use]
pub fn changed(what: &str, changed: &Changed, format: OutputFormat) -> String {
    match format {
        OutputFormat::Table | OutputFormat::Plain => {
            format!("{}{}\n", escape_field(what), unconfirmed(changed))
        }
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(changed)),
    }
}

fn unconfirmed(Changed { unconfirmed, .. }: &Changed) -> String {
    if unconfirmed.is_empty() {
        return String::new();
    }
    let names = escape_field(&unconfirmed.join(", "));
    format!("\nnot confirmed by {names}: there the old rights hold until the meta group is heard")
}

/// One role.
#[must_use]
pub fn role(role: Named<Role>, format: OutputFormat) -> String {
    if format == OutputFormat::Json { format!("{}\n", json!(role)) } else { roles(&[role], format) }
}

/// A line for each rule.
#[must_use]
pub fn roles(roles: &[Named<Role>], format: OutputFormat) -> String {
    let mut table = Table::new(["ROLE", "ON", "PREFIX", "ALLOW", "LIMITS"]);
    let cell = |text: String| or_dash(Some(text).filter(|text| !text.is_empty()));
    for Named { name, it: Role { rules, limits } } in roles {
        let limits = Vec::from_iter(limits.iter().map(|(limit, most)| format!("{limit}={most}")));
        let lines = rules.iter().map(|rule| {
            let allow = Vec::from_iter(rule.allow.iter().map(|right| right.name())).join(",");
            [rule.collection.clone(), rule.prefix.clone(), allow]
        });
        let nothing = rules.is_empty().then(|| ["", "", "none"].map(str::to_owned));
        for [on, prefix, allow] in lines.chain(nothing) {
            table.add([name.clone(), on, prefix, allow, limits.join(",")].map(cell));
        }
    }
    table.render(format, || objects(roles))
}

/// Oldest first.
#[must_use]
pub fn tokens(mut tokens: Vec<Listed>, format: OutputFormat) -> String {
    tokens.sort_by_key(|token| token.created_ms);
    let mut table = Table::new(["ID", "NAME", "ROLE", "CREATED", "EXPIRES", "LAST USED"]);
    let time = |ms: Option<u64>| ms.map_or("never".to_owned(), time_text);
    for Listed { id, name, role, created_ms, expires_ms, last_used_ms } in tokens.clone() {
        let times = [Some(created_ms), expires_ms, last_used_ms].map(time);
        table.add([id.to_string(), name, role].into_iter().chain(times));
    }
    table.render(format, || objects(&tokens))
}

/// By common name.
#[must_use]
pub fn certificates(all: &[Named<Binding>], format: OutputFormat) -> String {
    let mut table = Table::new(["NAME", "ROLE", "SINCE"]);
    for Named { name, it } in all {
        table.add([name.clone(), it.role.clone(), time_text(it.since_ms)]);
    }
    table.render(format, || objects(all))
}

/// Records of the audit log.
#[must_use]
pub fn audit(records: &[Record], format: OutputFormat) -> String {
    let mut table = Table::new(["NUMBER", "TIME", "WHO", "FROM", "ACTION", "DETAIL"]);
    for Record { number, time, actor, action, detail } in records.iter().cloned() {
        table.add([
            number.to_string(),
            time,
            actor.principal,
            actor.address,
            action,
            detail.to_string(),
        ]);
    }
    table.render(format, || objects(records))
}

fn objects(all: &[impl Serialize]) -> Vec<Value> {
    all.iter().map(|it| json!(it)).collect()
}
