//! Warns of certificates that expire soon, and reports expired ones as problems.

use std::collections::BTreeMap;

use super::Notice;
use super::problem::ClusterProblem;
use super::report::Report;
use crate::auth::audit::time_text;
use crate::status::ExpiringCertificate;

/// Open connections and resumed sessions hide an expiry, so nothing else may be wrong yet.
pub(super) fn problems(report: &Report) -> impl Iterator<Item = ClusterProblem> {
    describe(report, |certificate| certificate.expired).into_iter().map(|(which, time)| {
        ClusterProblem::new(
            format!("{which} expired at {time}"),
            "new connections fail, so renew it before you restart anything; nodes load changed \
             files by themselves",
        )
    })
}

pub(super) fn notices(report: &Report) -> impl Iterator<Item = Notice> {
    describe(report, |certificate| !certificate.expired).into_iter().map(|(which, time)| Notice {
        code: "certificate".to_owned(),
        message: format!("{which} expires at {time}; renew it"),
    })
}

/// Returns the name and the expiry of each selected certificate. Nodes that agree share an entry.
fn describe(report: &Report, select: fn(&ExpiringCertificate) -> bool) -> Vec<(String, String)> {
    let mut nodes = BTreeMap::<_, Vec<&str>>::new();
    for node in &report.nodes {
        for certificate in &node.expiring_certificates {
            if select(certificate) {
                let key = (certificate.expires_ms, certificate.ca, &certificate.role);
                nodes.entry(key).or_default().push(&node.name);
            }
        }
    }

    let entries = nodes.into_iter().map(|((expires_ms, is_ca, role), nodes)| {
        let ca = if is_ca { "a CA of " } else { "" };
        (format!("{ca}the {role} certificate at {}", nodes.join(", ")), time_text(expires_ms))
    });
    entries.collect()
}
