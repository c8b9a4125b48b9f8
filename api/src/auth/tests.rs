//! Tests what rules allow, and how changes affect the auth store.

use serde_json::{Value, json};

use super::*;
use crate::Verdict;
use crate::limits::{ROLES_MAX, TOKENS_MAX};

fn enabled() -> AuthStore {
    let mut auth = AuthStore::default();
    auth.apply(&enable("first", false), 0).unwrap();
    auth
}

fn enable(secret: &str, closed: bool) -> Change {
    Change::Enable { hash: TokenHash::of(secret), closed }
}

fn role(name: &str, change: Value) -> Change {
    let change = serde_json::from_value(change).unwrap();
    Change::PutRole { name: name.into(), change, replace: false }
}

fn rule(collection: &str, prefix: &str, allow: &[&str]) -> Value {
    json!({"rules": [{"collection": collection, "prefix": prefix, "allow": allow}]})
}

fn token(secret: &str, role: &str, ttl_ms: Option<u64>) -> Change {
    Change::CreateToken { hash: TokenHash::of(secret), role: role.into(), name: None, ttl_ms }
}

#[test]
fn a_rule_grants_its_permissions_on_its_keys_and_nothing_else() {
    let mut auth = enabled();
    for it in [rule("c", "a/", &["write"]), rule("*", "p", &["read"]), rule("d", "", &["admin"])] {
        auth.apply(&role("r", it), 0).unwrap();
    }
    let allowed = |collection, key: &str| {
        let auth = Permission::ALL
            .iter()
            .filter(|it| auth.roles["r"].allows(**it, collection, key.as_ref()));
        Vec::from_iter(auth.map(|it| it.name())).join(",")
    };
    let cases = [("c", "a/1"), ("c", "a"), ("c", ""), ("cc", "a/"), ("x", "pq"), ("*", "")];
    assert_eq!(cases.map(|it| allowed(it.0, it.1)), ["write", "", "", "", "read", ""]);
    assert_eq!(allowed("d", ""), "read,write,admin,monitor,backup,audit");
    auth.apply(&role("r", rule("c", "a/", &[])), 0).unwrap();
    assert_eq!(auth.roles["r"].rules.len(), 2);
}

#[test]
fn a_backup_job_and_an_auditor_may_also_monitor_and_nothing_else() {
    for name in ["backup", "audit"] {
        let mut auth = enabled();
        let change = role("r", rule("*", "", &[name]));
        auth.apply(&change, 0).unwrap();
        let allowed = Permission::ALL.iter().filter(|it| auth.roles["r"].allows(**it, "*", b""));
        assert_eq!(Vec::from_iter(allowed.map(|it| it.name())), ["monitor", name]);
        assert_eq!(change.cluster_version(), 7);
        assert!(role("r", rule("c", "", &[name])).check().is_err());
    }
}

#[test]
fn anonymous_may_do_everything_until_its_first_rule_and_enabling_again_opens_nothing() {
    let is_open = |auth: &AuthStore| auth.roles[ANONYMOUS].allows(Permission::Write, "x", b"k");
    let mut auth = enabled();
    assert_eq!(auth.apply(&enable("first", false), 9), Ok(vec![]));
    auth.apply(&role(ANONYMOUS, json!({"limits": {"requests_per_second": 5}})), 0).unwrap();
    assert!(is_open(&auth));
    auth.apply(&role(ANONYMOUS, rule("c", "", &["read"])), 0).unwrap();
    auth.apply(&role(ANONYMOUS, rule("d", "", &["read"])), 0).unwrap();
    auth.apply(&enable("second", false), 0).unwrap();
    let Role { rules, limits } = &*auth.roles[ANONYMOUS];
    assert_eq!((is_open(&auth), rules.len(), auth.tokens.len()), (false, 2, 2));
    assert_eq!(*limits, [(Limit::RequestsPerSecond, 5)].into());
    auth.apply(&enable("second", true), 0).unwrap();
    assert_eq!(*auth.roles[ANONYMOUS], Role::default());
}

#[test]
fn a_rejected_change_changes_nothing() {
    assert_eq!(AuthStore::default().apply(&role("r", json!({})), 0), Err(Verdict::Mismatch));
    let mut auth = enabled();
    (2..ROLES_MAX).for_each(|n| _ = auth.apply(&role(&format!("r{n}"), json!({})), 0).unwrap());
    auth.apply(&token("t", "r2", None), 0).unwrap();
    auth.apply(&Change::PutCertificate { name: "n".into(), role: "r3".into() }, 0).unwrap();
    let before = auth.clone();
    for (change, why) in [
        (role(ADMIN, json!({})), "cannot be changed"),
        (role("more", json!({})), "delete some"),
        (Change::DeleteRole(ANONYMOUS.into()), "cannot be deleted"),
        (Change::DeleteRole("r2".into()), "remove them first"),
        (Change::DeleteRole("r3".into()), "remove them first"),
        (token("u", "nobody", None), "nobody"),
        (token("u", ANONYMOUS, None), "name another"),
        (token("t", ADMIN, None), "another role"),
        (enable("t", true), "another role"),
        (Change::RevokeToken(TokenHash::of("u").id()), "token"),
    ] {
        let text = change.to_error(auth.apply(&change, 1).unwrap_err()).to_string();
        assert!(text.contains(why) && auth == before, "{change:?}: {text}");
    }
}

#[test]
fn expired_tokens_are_evicted_and_the_operator_is_exempt_from_the_limit() {
    let mut auth = enabled();
    for n in 1..TOKENS_MAX {
        auth.apply(&token(&n.to_string(), ADMIN, (n == 1).then_some(5)), 0).unwrap();
    }
    assert_eq!(auth.apply(&token("more", ADMIN, None), 4), Err(Verdict::TooLarge));
    auth.apply(&token("more", ADMIN, None), 5).unwrap();
    auth.apply(&enable("spare", false), 5).unwrap();
    let has = |secret| auth.token(&TokenHash::of(secret)).is_some();
    assert_eq!(["1", "2", "more", "spare"].map(has), [false, true, true, true]);
}

#[test]
fn a_hash_that_only_begins_like_a_tokens_is_unknown() {
    let mut hash = TokenHash::of("first");
    hash.0[31] ^= 1;
    assert_eq!(enabled().token(&hash), None);
}

#[test]
fn a_user_needs_a_role_and_its_own_password_and_has_one_token() {
    let mut auth = enabled();
    auth.apply(&role("app", rule("c", "", &["read"])), 0).unwrap();
    let put = |name: &str, role: Option<&str>, secret: Option<&str>| {
        let hashed = |secret| PasswordHash { salt: Salt::default(), hash: TokenHash::of(secret) };
        let change = UserChange { role: role.map(str::to_owned), password: secret.map(hashed) };
        Change::PutUser { name: name.into(), change }
    };
    auth.apply(&put("a", Some("app"), Some("old")), 1).unwrap();
    for (change, verdict) in [
        (put("b", Some("app"), None), Verdict::NotFound),
        (put("b", None, Some("new")), Verdict::NotFound),
        (put("b", Some("app"), Some("old")), Verdict::Conflict),
        (put("a", Some(ANONYMOUS), None), Verdict::Conflict),
        (Change::DeleteRole("app".into()), Verdict::Conflict),
    ] {
        assert_eq!(auth.apply(&change, 2), Err(verdict), "{change:?}");
    }
    auth.apply(&put("a", None, Some("new")), 3).unwrap();
    auth.apply(&put("a", Some(ADMIN), None), 4).unwrap();
    assert_eq!(auth.users.with_token(&TokenHash::of("old")), None);
    let user = auth.users.with_token(&TokenHash::of("new")).unwrap();
    assert_eq!((&*user.role, user.password_set_ms), (ADMIN, 3));
    auth.apply(&Change::DeleteUser("a".into()), 5).unwrap();
    assert_eq!(auth.users, Users::default());
}

/// The expected value is from Argon2's reference implementation.
#[test]
fn the_token_of_a_password_never_changes() {
    let token = "rdb_b95b1097ae2e8cb169c28302867b5192f0372672e9b9fee4099ea37b6746a97c";
    assert_eq!(Salt([7; 16]).derive_token("password"), token);
}
