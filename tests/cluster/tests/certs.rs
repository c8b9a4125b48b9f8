//! Tests `rdb certs` against OpenSSL.

use tests::shell;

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
