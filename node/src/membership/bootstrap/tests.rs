//! Tests of the decision to bootstrap, join or wait, and of adopting a cluster.

use raft::identity::generations::Generations;
use raft::identity::registry::Registry;

use super::*;
use std::sync::Arc;

use crate::membership::gossip::{reason_to_wait, wrong_cluster_error};
use crate::membership::hello::hello_of;

const NAMES: [&str; 3] = ["n0", "n1", "n2"];

fn addresses() -> BTreeMap<String, String> {
    NAMES.iter().map(|name| ((*name).to_owned(), format!("{name}:7402"))).collect()
}

fn identity(name: &str) -> Identity {
    let incarnation = incarnation_of(name);
    Identity { format: 1, name: name.to_owned(), incarnation, adopted: None }
}

fn incarnation_of(name: &str) -> Incarnation {
    let number = name.as_bytes().last().copied().unwrap_or_default();
    Incarnation([number; 16])
}

fn empty(name: &str) -> (String, Option<peer::HelloResponse>) {
    (name.to_owned(), Some(hello_of(&identity(name), 0)))
}

fn member_of_cluster(name: &str, state: State) -> (String, Option<peer::HelloResponse>) {
    let mut identity = identity(name);
    let member = |(node_id, name): (u64, &str)| InitialMember {
        node_id: NodeId(node_id),
        member: Member {
            name: name.to_owned(),
            peer: String::new(),
            incarnation: incarnation_of(name),
        },
    };
    identity.adopted = Some(Adopted {
        cluster_id: ClusterId([9; 16]),
        node_id: NodeId(1),
        groups: 2,
        members: (1..).zip(NAMES).map(member).collect(),
        started: true,
        founded: state == State::Founded,
        topology: None,
    });
    (name.to_owned(), Some(hello_of(&identity, 0)))
}

fn wait_of(next: Next) -> String {
    match next {
        Next::Wait(why) => why,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_first_by_name_bootstraps_when_all_are_empty() {
    let responses = [empty("n1"), empty("n2")].into();
    let Next::Bootstrap(members) = decide(&identity("n0"), &addresses(), &[], &responses) else {
        panic!()
    };
    let names: Vec<_> = members.iter().map(|(id, m)| (id.0, m.name.as_str())).collect();
    assert_eq!(names, [(1, "n0"), (2, "n1"), (3, "n2")]);
    assert!(members.iter().all(|(_, m)| m.incarnation == incarnation_of(&m.name)));
}

#[test]
fn the_others_leave_the_bootstrap_to_the_first() {
    let responses = [empty("n0"), empty("n2")].into();
    assert!(
        wait_of(decide(&identity("n1"), &addresses(), &[], &responses)).contains("n0 bootstraps")
    );
}

#[test]
fn nine_seeds_bootstrap_and_ten_only_join() {
    let names = Vec::from_iter((0..9).map(|number| format!("n{number}")));
    let mut seeds = BTreeMap::from_iter(names.iter().map(|name| (name.clone(), name.clone())));
    let mut responses = HelloResponses::from_iter(names.iter().skip(1).map(|name| empty(name)));
    let first = identity("n0");
    assert!(
        matches!(decide(&first, &seeds, &[], &responses), Next::Bootstrap(all) if all.len() == 9)
    );

    seeds.insert("n9".to_owned(), "n9".to_owned());
    responses.extend([empty("n9")]);
    assert!(wait_of(decide(&first, &seeds, &[], &responses)).contains("10 seeds, but at most 9"));

    responses.extend([member_of_cluster("n2", State::Founded)]);
    assert!(matches!(decide(&first, &seeds, &[], &responses), Next::Join(_)));
}

#[test]
fn seeds_beyond_the_initial_members_must_be_empty_but_do_not_bootstrap() {
    let names = Vec::from_iter((0..12).map(|number| format!("n{number}")));
    let seeds = BTreeMap::from_iter(names.iter().map(|name| (name.clone(), name.clone())));
    let initial = ["n1", "n2"].map(str::to_owned);
    let next =
        |name, responses: &HelloResponses| decide(&identity(name), &seeds, &initial, responses);
    let mut responses = HelloResponses::from_iter(names.iter().map(|name| empty(name)));
    let Next::Bootstrap(members) = next("n1", &responses) else { panic!() };
    assert!(members.iter().map(|(_, member)| &member.name).eq(["n1", "n2"]));
    assert!(wait_of(next("n0", &responses)).contains("n1 bootstraps"));
    let misspelled = ["n1", "m2"].map(str::to_owned);
    let incomplete = decide(&identity("n1"), &seeds, &misspelled, &responses);
    assert!(wait_of(incomplete).contains("m2 is in cluster.initial_members"));

    responses.insert("n11".to_owned(), None);
    assert!(wait_of(next("n1", &responses)).contains("no response yet from n11"));
    responses.extend([member_of_cluster("n11", State::Founded)]);
    assert!(matches!(next("n1", &responses), Next::Join(_)));
}

#[test]
fn no_node_bootstraps_while_one_is_silent() {
    let responses = [empty("n1"), ("n2".to_owned(), None)].into();
    assert!(
        wait_of(decide(&identity("n0"), &addresses(), &[], &responses))
            .contains("no response yet from n2")
    );
}

#[test]
fn no_node_bootstraps_beside_a_node_that_has_a_cluster() {
    let responses = [empty("n1"), member_of_cluster("n2", State::Adopted)].into();
    assert!(
        wait_of(decide(&identity("n0"), &addresses(), &[], &responses)).contains("waiting for n2")
    );
    let responses = [empty("n1"), member_of_cluster("n2", State::Founded)].into();
    assert!(matches!(decide(&identity("n0"), &addresses(), &[], &responses), Next::Join(_)));
}

#[test]
fn no_node_bootstraps_after_a_member_beyond_the_seeds_has_called() {
    let called = [empty("n1"), empty("n2"), ("n3".to_owned(), None)].into();
    assert!(wait_of(decide(&identity("n0"), &addresses(), &[], &called)).starts_with("n3 belongs"));
    let mut other = empty("n2");
    other.1.as_mut().unwrap().knows_member = true;
    let responses = [empty("n1"), other].into();
    assert!(
        wait_of(decide(&identity("n0"), &addresses(), &[], &responses)).starts_with("n2 belongs")
    );
}

#[test]
fn a_wiped_node_joins_the_cluster_that_most_members_have() {
    let mut wiped = identity("n0");
    wiped.incarnation = Incarnation([200; 16]);
    let mut stray = member_of_cluster("n1", State::Founded);
    stray.1.as_mut().unwrap().cluster = vec![7; 16].into();
    let mut responses: HelloResponses = [stray, member_of_cluster("n2", State::Founded)].into();
    assert!(wait_of(decide(&wiped, &addresses(), &[], &responses)).contains("different clusters"));
    responses.extend([member_of_cluster("n3", State::Founded)]);
    let Next::Join(members) = decide(&wiped, &addresses(), &[], &responses) else { panic!() };
    assert!(members.iter().map(|hello| &hello.name).eq(["n2", "n3"]));
}

#[test]
fn a_removed_node_joins_only_its_former_cluster() {
    let former = ClusterId([9; 16]);
    let all_empty = [empty("n1"), empty("n2")].into();
    assert!(wait_of(decide_after_removal(former, &all_empty)).contains(&former.to_string()));
    let responses = [empty("n1"), member_of_cluster("n2", State::Founded)].into();
    assert!(matches!(decide_after_removal(former, &responses), Next::Join(_)));
    assert!(matches!(decide_after_removal(ClusterId([7; 16]), &responses), Next::Wait(_)));
}

#[test]
fn a_directory_that_is_a_majority_alone_first_listens_for_a_grown_cluster() {
    let (alone, me) = (invitation(1, incarnation_of("n1")).topology(), NodeId(2));
    assert!(reason_to_wait(&alone, me, &HelloResponses::new(), false).is_some());
    assert_eq!(reason_to_wait(&alone, me, &HelloResponses::new(), true), None);
    assert_eq!(reason_to_wait(&alone, me, &[empty("n2")].into(), true), None);
    let silent = [("n2".to_owned(), None)].into();
    assert!(reason_to_wait(&alone, me, &silent, true).unwrap().contains("Start n2"));
}

fn registry(name: &str) -> (tempfile::TempDir, Arc<Registry>) {
    let data = tempfile::tempdir().unwrap();
    let load = || incarnation_of(name);
    let identity = Identity::load_or_create(data.path(), name, load).unwrap();
    let path = data.path().to_owned();
    let generations = Generations::load(data.path(), 1).unwrap();
    (data, Registry::new(path, identity, generations, |fault| panic!("{fault}")))
}

fn invitation(cluster: u8, incarnation: Incarnation) -> Adopted {
    let member = Member { name: "n1".into(), peer: String::new(), incarnation };
    Adopted {
        cluster_id: ClusterId([cluster; 16]),
        node_id: NodeId(2),
        groups: 2,
        members: vec![InitialMember { node_id: NodeId(2), member }],
        started: false,
        founded: false,
        topology: None,
    }
}

#[test]
fn a_node_adopts_one_cluster_once_and_durably() {
    let (data, registry) = registry("n1");
    registry.adopt(invitation(1, incarnation_of("n1"))).unwrap();
    registry.adopt(invitation(1, incarnation_of("n1"))).unwrap();
    assert!(registry.adopt(invitation(2, incarnation_of("n1"))).is_err());
    let stored = Identity::load_or_create(data.path(), "n1", || unreachable!()).unwrap();
    assert_eq!(stored.adopted.map(|adopted| adopted.cluster_id), Some(ClusterId([1; 16])));
}

#[test]
fn an_invitation_for_another_incarnation_is_rejected() {
    let (_data, registry) = registry("n1");
    assert!(registry.adopt(invitation(1, Incarnation([77; 16]))).is_err());
    assert_eq!(registry.identity().adopted, None);
}

#[test]
fn a_directory_is_stray_only_if_a_majority_belongs_to_another_cluster() {
    let own = ClusterId([1; 16]);
    let stranger = |name| member_of_cluster(name, State::Founded);
    let most: HelloResponses = [stranger("n1"), stranger("n2")].into();
    let why = wrong_cluster_error(own, 3, &most).unwrap();
    assert!(why.contains("n1, n2") && why.contains(&own.to_string()), "{why}");
    let one: HelloResponses = [stranger("n1"), empty("n2")].into();
    assert_eq!(wrong_cluster_error(own, 3, &one), None);
    assert_eq!(wrong_cluster_error(ClusterId([9; 16]), 3, &most), None);
}
