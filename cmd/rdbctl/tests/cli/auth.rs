//! Tests `rdbctl auth`, from enabling access control to revoking a token.

use std::fs;

use serde_json::Value;

use crate::process::command;
use crate::servers::Servers;

#[test]
fn auth_is_enabled_and_permissions_are_granted_and_revoked() {
    let folder = tempfile::tempdir().unwrap();
    let servers = Servers::open_with(1, Some(&folder.path().join("admin-code")));
    let run = |token: &str, line: &str, code: i32| {
        let mut command = command(&Vec::from_iter(line.split(' ')));
        command.env("RDBCTL_ENDPOINTS", &servers.endpoints).env("RDBCTL_TOKEN", token);
        let output = command.current_dir(folder.path()).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        String::from_utf8(if code == 0 { output.stdout } else { output.stderr }).unwrap()
    };
    let json = |text: String| serde_json::from_str::<Value>(&text).unwrap();
    assert!(run("", "auth enable --code-file admin-code", 2).contains("--keep-anonymous"));
    assert!(run("", "auth enable --closed", 7).contains("one-time code"));
    let made = json(run("", "auth enable --keep-anonymous --code-file admin-code -o json", 0));
    let admin = made["token"].as_str().unwrap();
    run("", "put c a/n 1", 0);
    run(admin, "auth role put anonymous --allow none", 0);
    assert!(run("", "get c a/n", 7).contains("RDBCTL_TOKEN"));

    run(admin, "auth role put app --on c --prefix a/ --allow read,write", 0);
    run(admin, "auth role put app --requests-per-second 900", 0);
    let role = run(admin, "auth role get app -o plain", 0);
    assert_eq!(role, "app\tc\ta/\tread,write\trequests_per_second=900\n");
    let made = json(run(admin, "auth token create --role app --ttl 30d --name web -o json", 0));
    let (id, app) = (made["id"].as_str().unwrap(), made["token"].as_str().unwrap());
    fs::write(folder.path().join("token"), format!("\u{feff}{app}\r\n")).unwrap();
    assert_eq!(run("", "increment c a/n --by -5 --token-file token", 0), "-4\n");
    assert!(run(app, "put c b 1", 7).contains("lacks `write`"));
    let list = run(admin, "auth token list", 0);
    assert!(list.contains(id) && !list.contains(app), "{list}");

    servers.fake.unconfirmed.lock().push("n7".to_owned());
    assert!(run(admin, &format!("auth token revoke {id}"), 0).contains("not confirmed by n7"));
    assert!(run(app, "get c a/n", 7).contains("revoked"));
    let audit = run(admin, "auth audit --after 2", 0);
    let actions = Vec::from_iter(audit.lines().map(|line| json(line.into())["action"].clone()));
    assert_eq!(actions, ["put_role", "put_role", "create_token", "revoke_token"]);
}
