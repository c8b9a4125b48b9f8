//! Tests `rdb certs` against OpenSSL.

use std::path::Path;

use tests::{Cluster, Options, shell};

#[test]
fn certs_signs_with_every_key_format_until_the_ca_expires() {
    let folder = tempfile::tempdir().unwrap();
    for generate in [
        "genrsa -traditional 2048",
        "ecparam -genkey -noout -name prime256v1",
        "ecparam -genkey -noout -name secp384r1",
        "genpkey -algorithm ed25519",
    ] {
        let script = format!(
            "set -e
             openssl {generate} >ca.key
             openssl req -x509 -key ca.key -subj /O=example/CN=ca -days 36500 -out ca.crt
             rdb certs --ca-cert ca.crt --ca-key ca.key --out out --admin alice \
                 --node db1 --host db.example.com --host 192.0.2.1
             cd out
             openssl verify -CAfile ca.crt -purpose sslserver -verify_hostname db.example.com \
                 -verify_ip 192.0.2.1 node.crt
             openssl verify -CAfile ca.crt -purpose sslclient admin.crt
             openssl x509 -in admin.crt -noout -subject -nameopt RFC2253 | grep OU=admin,CN=alice
             openssl x509 -in ca.crt -noout -enddate >expiry
             openssl x509 -in node.crt -noout -enddate | cmp - expiry
             rdb config check --node-name db1 --https-plain --peer-seeds db1=127.0.0.1:1 \
                 --peer-ca ca.crt --peer-cert node.crt --peer-key node.key"
        );
        let output = shell::command(folder.path(), &script).output().unwrap();
        assert!(output.status.success(), "{generate}: {output:?}");
    }
}

/// Creates the CAs `root` for two days, `team` below it, and `other` with the name of `team`.
const CAS: &str = "set -e
    new() { openssl req -x509 -newkey ed25519 -nodes -keyout $1.key -out $1.crt \"${@:2}\"; }
    new root -subj /CN=root -days 2
    new team -subj /CN=team -days 900 -CA root.crt -CAkey root.key
    new other -subj /CN=team -days 900";

fn run_with_cas(folder: &Path, script: &str) {
    let output = shell::command(folder, &format!("{CAS}\n{script}")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn certs_rejects_a_truncated_chain() {
    let folder = tempfile::tempdir().unwrap();
    let script = "head -3 root.crt >cut.crt
        rdb certs --ca-cert team.crt --ca-key team.key --ca-chain cut.crt --out out --node db1 \
            2>error && exit 1
        grep 'cut.crt.*truncated' error";
    run_with_cas(folder.path(), script);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_trusts_only_the_root_connects_and_is_warned_of_its_expiry() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let issue = "rdb certs --ca-cert team.crt --ca-key team.key --ca-chain root.crt \
        --out out --node db1";
    run_with_cas(cluster.root(), issue);

    let out = cluster.root().join("out");
    let mut words = vec!["env".to_owned()];
    for (setting, file) in [("CERT", "node.crt"), ("KEY", "node.key"), ("CLIENT_CA", "ca.crt")] {
        words.push(format!("RDB_HTTPS_{setting}={}", out.join(file).display()));
    }
    cluster.node(0).terminate();
    cluster.node(0).start_through(&words);

    let flags = format!("--cacert root.crt -e {} -o table", cluster.node(0).client.base());
    let script = format!("unset RDBCTL_ENDPOINTS; rdbctl wait {flags} && rdbctl status {flags}");
    let status = cluster.shell(&script).ok();
    assert!(status.contains("a CA of the https certificate at rdb_replica_0 expires"), "{status}");
    assert!(!status.contains("peer certificate"), "{status}");
}

#[test]
fn a_renewal_replaces_the_certificate_unless_the_ca_has_a_new_key() {
    let script = r#"certs='rdb certs --ca-cert ca/crt --ca-key ca/key --out out --node db1'
        use() { mkdir -p $1 && cp $1.crt $1/crt && cp $1.key $1/key && ln -sfn $1 ca; }
        await() { until grep "$1" log; do sleep 0.1; done; }
        use team
        $certs --lifetime 1h
        openssl x509 -in out/node.crt -checkend 1800
        openssl x509 -in out/node.crt -checkend 3700 && exit 1
        cp -r out first

        use other
        $certs --lifetime 1h --renew 2>log &
        trap "kill $!" EXIT
        await 'has a new key'
        diff -r first out
        use team
        await 'issued node.crt'
        ! cmp first/node.crt out/node.crt"#;
    run_with_cas(tempfile::tempdir().unwrap().path(), script);
}
