//! Merges the nodes' warnings about access control.

use std::collections::BTreeMap;

use crate::status::{BeforeAuth, Status};

/// Returns each warning once, after the names of the nodes that report it.
pub(super) fn auth_warnings(statuses: &[&Status]) -> Vec<String> {
    let mut nodes = BTreeMap::<_, Vec<&str>>::new();
    for status in statuses {
        for warning in status.auth.unwrap_or_default().warnings() {
            nodes.entry(warning).or_default().push(&status.node);
        }
    }

    let reported = nodes.iter().map(|(warning, nodes)| format!("{}: {warning}", nodes.join(", ")));
    reported.chain(differing_access(statuses)).collect()
}

/// Returns a warning if some nodes reject clients that others serve.
fn differing_access(statuses: &[&Status]) -> Option<String> {
    let mut nodes = BTreeMap::<_, Vec<&str>>::new();
    for status in statuses {
        if let Some(access) = status.auth.and_then(|auth| auth.before_auth) {
            nodes.entry(access).or_default().push(&status.node);
        }
    }
    if nodes.len() < 2 {
        return None;
    }

    let describe = |(access, nodes): (&BeforeAuth, &Vec<&str>)| {
        let setting = match access {
            BeforeAuth::Operator => "node.require_auth",
            BeforeAuth::Trusted => "neither setting",
            BeforeAuth::Everyone => "node.open_access",
        };
        format!("{setting} on {}", nodes.join(", "))
    };
    let settings: Vec<_> = nodes.iter().map(describe).collect();
    Some(format!(
        "the nodes serve different clients ({}); give all the same node.open_access and \
         node.require_auth, or enable auth",
        settings.join("; ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::AuthStatus;

    #[test]
    fn nodes_that_serve_different_clients_are_named() {
        let node = |name: &str, before_auth| Status {
            node: name.to_owned(),
            auth: Some(AuthStatus { before_auth, ..AuthStatus::default() }),
            ..Status::default()
        };
        let open = node("a", Some(BeforeAuth::Everyone));
        assert!(auth_warnings(&[&open, &node("old", None)]).is_empty());

        let warnings = auth_warnings(&[&open, &node("b", Some(BeforeAuth::Trusted))]);
        assert!(warnings[0].contains("neither setting on b; node.open_access on a"));
    }
}
