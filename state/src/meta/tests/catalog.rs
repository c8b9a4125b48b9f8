//! The settings of collections in the catalog.

use api::collection::{CatalogChange, History, Layout, Retention, Settings};
use api::{MetaOperation, Verdict};

use super::harness::Harness;

const KEPT: History = History::Kept(Retention { max_bytes: 1, max_age_ms: None });

fn create(meta: &mut Harness, name: &str, settings: Settings) -> Verdict {
    meta.run(MetaOperation::Collection(CatalogChange::Create { name: name.into(), settings }))
        .verdict
}

fn set(meta: &mut Harness, name: &str, history: History, if_unset: bool) -> Verdict {
    let change = CatalogChange::SetHistory { name: name.into(), history, if_unset };
    meta.run(MetaOperation::Collection(change)).verdict
}

#[test]
fn settings_survive_a_reload_an_index_and_the_start_of_a_drop() {
    let meta = &mut Harness::bootstrapped(2);
    assert_eq!(create(meta, "c", Settings::ORDERED), Verdict::Done);
    assert_eq!(create(meta, "c", Settings::default()), Verdict::Already);
    assert_eq!(set(meta, "c", KEPT, false), Verdict::Done);
    let collection = meta.state().collection("c").unwrap().id;
    for operation in
        [MetaOperation::IndexValues { collection }, MetaOperation::BeginDrop { name: "c".into() }]
    {
        meta.run(operation);
        meta.reopen();
        let settings = meta.state().collection("c").unwrap().settings;
        assert_eq!(settings, Settings { layout: Layout::Ordered, history: KEPT });
    }
    assert_eq!(set(meta, "c", History::Unset, false), Verdict::NotFound);
    let json = br#"{"layout":"ordered","history":{"kept":{"max_bytes":1,"max_age_ms":null}}}"#;
    let stored = [&u32::try_from(json.len()).unwrap().to_be_bytes()[..], json].concat();
    assert!(
        meta.dump()
            .iter()
            .any(|(.., value)| value.get(5..).is_some_and(|it| it.starts_with(&stored)))
    );
}

#[test]
fn a_first_watch_does_not_override_a_choice_and_ordered_history_stays() {
    let meta = &mut Harness::bootstrapped(2);
    create(meta, "hashed", Settings::default());
    create(meta, "ordered", Settings::ORDERED);
    assert_eq!(set(meta, "hashed", KEPT, true), Verdict::Done);
    assert_eq!(set(meta, "hashed", History::Disabled, false), Verdict::Done);
    assert_eq!(set(meta, "hashed", KEPT, true), Verdict::Already);
    assert_eq!(set(meta, "ordered", History::Disabled, false), Verdict::Mismatch);
    assert_eq!(set(meta, "missing", KEPT, false), Verdict::NotFound);
    meta.reopen();
    assert_eq!(meta.state().collection("hashed").unwrap().settings.history, History::Disabled);
}
