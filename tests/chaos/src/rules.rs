//! Packet filter rules for a node's network namespace.

use std::fmt::Write;
use std::net::Ipv4Addr;

/// The name of the nftables table that holds the rules.
pub const TABLE: &str = "chaos";

/// A packet filter rule of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// Whether the rule matches incoming or outgoing packets.
    pub direction: Direction,
    /// The remote addresses that the rule matches.
    pub peers: Vec<Ipv4Addr>,
    /// What happens to matching packets.
    pub action: Action,
}

/// The direction of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// To the node.
    In,
    /// From the node.
    Out,
}

/// What happens to packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// All packets are dropped.
    Drop,
    /// Full-sized packets are dropped, as with a wrong MTU.
    DropLarge,
    /// Packets that a peer sends on the connections that it has opened are dropped.
    DropDialed,
    /// This percentage of packets is dropped.
    Lose(u8),
    /// The connection is reset.
    Reset,
    /// The sender is told that the port is closed.
    Refuse,
}

/// Returns rules that drop all packets to and from `peers`.
pub fn cut(peers: &[Ipv4Addr]) -> Vec<Rule> {
    let rule = |direction| Rule { direction, peers: peers.to_vec(), action: Action::Drop };
    vec![rule(Direction::In), rule(Direction::Out)]
}

/// Returns an nft script that replaces all existing rules with `rules`.
pub fn script(rules: &[Rule]) -> String {
    let mut text = format!("add table ip {TABLE}\ndelete table ip {TABLE}\n");
    if rules.is_empty() {
        return text;
    }
    let _infallible = writeln!(text, "table ip {TABLE} {{");
    for (direction, hook, address) in
        [(Direction::In, "input", "saddr"), (Direction::Out, "output", "daddr")]
    {
        let _infallible =
            writeln!(text, "chain {hook} {{ type filter hook {hook} priority 0; policy accept;");
        for rule in
            rules.iter().filter(|rule| rule.direction == direction && !rule.peers.is_empty())
        {
            let peers: Vec<_> = rule.peers.iter().map(ToString::to_string).collect();
            let peers = peers.join(", ");
            let action = match rule.action {
                Action::Drop => "counter drop".to_owned(),
                Action::DropLarge => "meta length > 1450 counter drop".to_owned(),
                // Listeners have ports below the ephemeral ones.
                Action::DropDialed => "tcp dport < 32768 counter drop".to_owned(),
                Action::Lose(percent) => {
                    format!("numgen random mod 100 < {percent} counter drop")
                }
                Action::Reset => "meta l4proto tcp counter reject with tcp reset".to_owned(),
                Action::Refuse => "counter reject".to_owned(),
            };
            let _infallible = writeln!(text, "ip {address} {{ {peers} }} {action}");
        }
        text.push_str("}\n");
    }
    text.push_str("}\n");
    text
}

/// Sums the packet counters in nft's listing of the table.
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
        let text = script(&[Rule { direction: Direction::In, peers, action: Action::Lose(20) }]);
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
