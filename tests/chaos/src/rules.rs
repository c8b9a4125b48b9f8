//! Packet filter rules for a node's network namespace.

use std::fmt::Write;
use std::net::Ipv4Addr;

/// The name of the nftables table that holds the rules.
pub const TABLE: &str = "chaos";

/// A packet filter rule of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// Whether the rule matches incoming or outgoing packets.
    pub way: Way,
    /// The remote addresses that the rule matches.
    pub peers: Vec<Ipv4Addr>,
    /// What happens to matching packets.
    pub fate: Fate,
}

/// The direction of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// To the node.
    In,
    /// From the node.
    Out,
}

/// What happens to packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// All packets are dropped.
    Drop,
    /// This percentage of packets is dropped.
    Lose(u8),
    /// The connection is reset.
    Reset,
}

/// Returns rules that drop all packets to and from `peers`.
#[must_use]
pub fn cut(peers: &[Ipv4Addr]) -> Vec<Rule> {
    let rule = |way| Rule { way, peers: peers.to_vec(), fate: Fate::Drop };
    vec![rule(Way::In), rule(Way::Out)]
}

/// Returns an nft script that replaces all existing rules with `rules`.
#[must_use]
pub fn script(rules: &[Rule]) -> String {
    let mut text = format!("add table ip {TABLE}\ndelete table ip {TABLE}\n");
    if rules.is_empty() {
        return text;
    }
    let _infallible = writeln!(text, "table ip {TABLE} {{");
    for (way, hook, address) in [(Way::In, "input", "saddr"), (Way::Out, "output", "daddr")] {
        let _infallible =
            writeln!(text, "chain {hook} {{ type filter hook {hook} priority 0; policy accept;");
        for rule in rules.iter().filter(|rule| rule.way == way && !rule.peers.is_empty()) {
            let peers: Vec<_> = rule.peers.iter().map(ToString::to_string).collect();
            let peers = peers.join(", ");
            let fate = match rule.fate {
                Fate::Drop => "counter drop".to_owned(),
                Fate::Lose(percent) => {
                    format!("numgen random mod 100 < {percent} counter drop")
                }
                Fate::Reset => "meta l4proto tcp counter reject with tcp reset".to_owned(),
            };
            let _infallible = writeln!(text, "ip {address} {{ {peers} }} {fate}");
        }
        text.push_str("}\n");
    }
    text.push_str("}\n");
    text
}

/// Sums the packet counters in nft's listing of the table.
#[must_use]
pub fn hits(listed: &str) -> u64 {
    let words: Vec<_> = listed.split_whitespace().collect();
    let counts = words.iter().zip(words.iter().skip(1)).filter(|(word, _)| **word == "packets");
    counts.filter_map(|(_, count)| count.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_replaces_what_was_there() {
        let peers = vec![Ipv4Addr::new(10, 0, 0, 2), Ipv4Addr::new(10, 0, 0, 3)];
        let text = script(&[Rule { way: Way::In, peers, fate: Fate::Lose(20) }]);
        assert!(text.starts_with("add table ip chaos\ndelete table ip chaos\ntable ip chaos {"));
        let rule = "ip saddr { 10.0.0.2, 10.0.0.3 } numgen random mod 100 < 20 counter drop";
        assert!(text.contains(rule), "{text}");
        assert!(!script(&[]).contains("chain"));
    }

    #[test]
    fn hits_are_added_up() {
        let listed = "ip saddr 1.1.1.1 counter packets 5 bytes 6 drop\ncounter packets 7 bytes 0";
        assert_eq!(hits(listed), 12);
        assert_eq!(hits("table ip chaos {}"), 0);
    }
}
