//! Tests that the Debian package's copyright file covers everything that is linked.

use std::process::Command;

use tests::shell::ShellOutput;

#[tokio::test(flavor = "multi_thread")]
async fn the_copyright_file_has_linked_crates_and_the_c_libraries_in_them() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/debian/copyright.sh");
    let copyright = ShellOutput::of(&mut Command::new(script)).ok();
    for words in [
        "\nopenraft ",
        "\nreqwest ",
        "OpenLDAP Public License",
        "Howard Chu",
        "Microsoft Corporation, Daan Leijen",
        "Mozilla Public License",
    ] {
        assert!(copyright.contains(words), "{words} is missing");
    }
    assert!(!copyright.contains("\nproptest "), "only tests link it");
}
