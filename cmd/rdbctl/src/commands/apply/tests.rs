//! Tests files and plans, without a cluster.

use client::auth::Caller;

use super::*;
use crate::flags::OutputFormat;

const CLUSTER: &str = r#"
    [roles.anonymous]
    rules = [{ collection = "public", allow = ["read"] }]
    [roles.app]
    limits = { requests_per_second = 5 }
    rules = [{ collection = 'old-\*', allow = ["read"] }, { collection = "t-*", allow = ["write"] }]
    [roles.ops]
    rules = [{ collection = "*", allow = ["admin"] }]
    [certificates]
    "Ann <b>" = "ops"
    [collections.flags]
    layout = "ordered"
    quota = "1GiB"
    history_max_age = "30d"
    [collections."a.b"]
    layout = "hashed"
    history = false
"#;

/// Returns the plan that takes [`CLUSTER`] to the file, or why it is rejected.
fn plan(text: &str, prunes: bool, principal: &str) -> Result<String, String> {
    let current = file::parse(CLUSTER).unwrap();
    let wanted = file::parse(text)?;
    let access = current.roles["ops"].clone();
    let caller = Caller { principal: principal.to_owned(), role: "ops".to_owned(), access };
    let access = Access { caller, holders: [("app".to_owned(), "token:web".to_owned())].into() };

    let plan = Plan::new(&current, &wanted, prunes).map_err(|error| error.message)?;
    let checked = plan.check(Some(&access)).and_then(|()| plan.check_caller(Some(&access)));
    checked.map_err(|error| error.message)?;
    Ok(report::render(&plan, OutputFormat::Table))
}

fn edited(old: &str, new: &str) -> String {
    assert!(CLUSTER.contains(old), "{old}");
    CLUSTER.replace(old, new)
}

#[test]
fn a_printed_file_says_the_same_and_needs_no_change() {
    let current = file::parse(CLUSTER).unwrap();
    let printed = file::print(&current);
    assert_eq!(file::parse(&printed), Ok(current));
    assert_eq!(plan(&printed, true, "token:t").unwrap(), "");
}

#[test]
fn a_deleted_line_takes_away_what_it_gave() {
    for (line, expected) in [
        ("limits = { requests_per_second = 5 }", "change role app\n  - requests_per_second = 5\n"),
        (
            r#", { collection = "t-*", allow = ["write"] }"#,
            "change role app\n  - write on \"t-*\"\n",
        ),
        (r#"quota = "1GiB""#, "change collection flags\n  - quota = \"1GiB\"\n"),
    ] {
        assert_eq!(plan(&edited(line, ""), false, "token:t").unwrap(), expected);
    }
}

#[test]
fn only_pruning_removes_what_is_not_listed_and_no_collection_is_dropped() {
    let (_, rest) = CLUSTER.split_once("[roles.app]").unwrap();
    let (roles, _) = rest.split_once("[certificates]").unwrap();
    let text = format!("[roles.app]{roles}");

    assert_eq!(plan(&text, false, "token:t").unwrap(), "");
    assert_eq!(
        plan(&text, true, "token:t").unwrap(),
        "delete certificate Ann <b>\n  - role ops\nchange role anonymous\n  - read on \"public\"\n"
    );
}

#[test]
fn a_plan_that_locks_out_its_caller_is_rejected() {
    for (principal, old, new) in [
        ("token:t", r#"["admin"]"#, r#"["audit"]"#),
        ("token:t", r#"collection = "*""#, r#"collection = "**""#),
        ("token:t", r#"collection = "*""#, r#"collection = "*", prefix = "a""#),
        ("cert:Ann <b>", r#"= "ops""#, r#"= "app""#),
        ("cert:Ann <b>", r#""Ann <b>" = "ops""#, ""),
    ] {
        let why = plan(&edited(old, new), true, principal).unwrap_err();
        assert!(why.contains("would take `admin`"), "{new}: {why}");
    }
    assert!(plan(&edited("ops", "operators"), true, "cert:Ann <b>").is_ok());
}

#[test]
fn a_file_that_cannot_be_applied_whole_is_rejected_with_its_cause() {
    for (old, new, cause) in [
        (CLUSTER, "# nothing", "lists no role"),
        ("roles.app", "roles.admin", "built in"),
        ("roles.app", "roles.web", "`token:web` still has the role `app`"),
        (r#"= "ops""#, r#"= "none""#, "would not exist"),
        (r#""ordered""#, r#""hashed""#, "is ordered"),
        (r#""hashed""#, r#""ordered""#, "always has a history"),
        ("quota", "qouta", "unknown field `qouta`"),
        (r#""a.b""#, r#""..""#, "not a valid name"),
        ("1GiB", "0B", "positive size"),
        (r#""t-*""#, r"'old-\*'", "two rules"),
        (r#"["write"]"#, "[]", "allows nothing"),
        (r#"["write"]"#, r#"["backup"]"#, "whole cluster"),
    ] {
        let why = plan(&edited(old, new), true, "token:t").unwrap_err();
        assert!(why.contains(cause), "{new}: {why}");
    }
}
