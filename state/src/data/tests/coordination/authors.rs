//! The authors that the history records.

use api::Author;

use super::*;

fn act_as(group: &mut Harness, name: &str, action: Action) -> Outcome {
    let command = Command { author: Some(Author::new(name)), ..group.request(action) };
    first(group.apply(&commands(&[command])).remove(0))
}

/// AUTHOR-1.
#[test]
fn each_change_has_the_author_of_its_command_unless_it_is_an_expiry() {
    let mut group = Harness::serving(&[0]);
    let start = act_as(&mut group, "first", write(put("a", "1"), Lifetime::Ttl(100))).number - 1;
    group.time_ms += 100;
    act_as(&mut group, "finder", set("a", "2"));
    group.act_all([set("a", "3"), grant(1, 5_000)]);
    act_as(&mut group, "holder", write(put("b", "1"), leased(1)));
    act_as(&mut group, "revoker", Action::Lease(LeaseOp::Revoke(lease(1))));
    act_as(&mut group, "deleter", txn([delete_all()]));

    let events = group.events(start).unwrap();
    let authors = events.iter().map(|event| event.author.as_ref().map_or("-", Author::as_str));
    assert_eq!(Vec::from_iter(authors).join(" "), "first - finder - holder revoker deleter");
    group.assert_reproducible();
}
