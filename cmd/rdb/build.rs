//! Embeds the web console: writes a Rust expression with the path and content of each of its files.
//!
//! The files are embedded here and not in `server`, so that editing one recompiles only this crate.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

const FOLDER: &str = "../../console/static";

/// Files of other types, such as an editor's backups, are left out.
const EXTENSIONS: [&str; 4] = ["css", "html", "js", "svg"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed={FOLDER}");
    let mut entries = String::new();
    for file in files(Path::new(FOLDER))? {
        let name = file.strip_prefix(FOLDER)?;
        let source = Path::new("/").join(&file);
        let content = format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {source:?}))");
        entries += &format!("({name:?}, {content}),\n");
    }
    fs::write(Path::new(&env::var("OUT_DIR")?).join("console.rs"), format!("&[{entries}]"))?;
    Ok(())
}

/// Lists the files to embed, sorted so that builds are reproducible.
fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        } else if path.is_dir() {
            found.extend(files(&path)?);
        } else if path
            .extension()
            .is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known))
        {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}
