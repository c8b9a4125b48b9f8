//! Runs the golden scripts in `fitness/scripts`, which show how the rules of several nodes meet.
//!
//! A script consists of blocks of commands and their expected output, separated by blank lines.
//! `UPDATE_SCRIPTS=1` rewrites the expected output. Review the diff before you commit it.
//!
//! | command | effect |
//! |---|---|
//! | `nodes n1 n2 n3` | starts these nodes |
//! | `group 1 n1 n2 n3` | forms a group with these voters, of which the first leads |
//! | `replace 1 n3 n4` | moves a voter of group 1 from one node to another |
//! | `run 10s`, `run 15m` | lets time pass, and prints each change with its time in this run |
//! | `down n1`, `up n1` | kills or starts a node |
//! | `hang n1` | its disk finishes no write |
//! | `flush n1` | its disk is behind the commits, but works |
//! | `short n1` | its disk is below its reserve |
//! | `slow n1` | writes time out in the groups that it leads |
//! | `late n1` | its own writes time out |
//! | `block n1 n2` | only hellos and heartbeats pass between them |
//! | `lag n1 1` | its replica of group 1 applies nothing |
//! | `copy n1 1` | it receives a new replica of group 1 |
//! | `outvoted n1 1`, `contradicted n1 1`, `overgrown n1 1` | its replica must be replaced |
//! | `heal n1` | ends all of the above |

#![cfg(test)]

mod invariants;
mod world;

use std::fs;
use std::path::Path;

use world::World;

#[test]
fn every_script_holds() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts");
    let mut scripts: Vec<_> = fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()).collect();
    scripts.sort();
    assert!(!scripts.is_empty());

    let mut wrong = Vec::new();
    let mut printed = Vec::new();
    for path in scripts {
        let script = fs::read_to_string(&path).unwrap();
        let ran = run_script(&script);
        if ran != script && std::env::var_os("UPDATE_SCRIPTS").is_some() {
            fs::write(&path, ran).unwrap();
        } else if ran != script {
            wrong.push(path.file_name().unwrap().to_owned());
            printed.push(format!("== {}\n{ran}", path.display()));
        }
    }
    assert!(wrong.is_empty(), "the scripts {wrong:?} now print:\n{}", printed.join("\n"));
}

/// Runs a script, and returns it with the actual output in place of the expected output.
fn run_script(script: &str) -> String {
    let mut world = World::default();
    let mut ran = Vec::new();
    for block in script.trim_end().split("\n\n") {
        let commands = block.split_once("\n---").map_or(block, |(commands, _)| commands);
        if commands.starts_with('#') {
            ran.push(commands.to_owned());
            continue;
        }

        let printed: Vec<_> = commands.lines().flat_map(|line| world.perform(line)).collect();
        let printed = if printed.is_empty() { "no change".to_owned() } else { printed.join("\n") };
        ran.push(format!("{commands}\n---\n{printed}"));
    }
    ran.join("\n\n") + "\n"
}
