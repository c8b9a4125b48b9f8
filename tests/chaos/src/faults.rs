//! The kinds of faults, and what each requires of the machine.

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Kills a leader.
    KillLeader,
    /// Kills a follower.
    KillFollower,
    /// Kills two nodes, or one if a group would otherwise lose its majority.
    KillTwo,
    /// Kills all nodes.
    KillAll,
    /// Kills a node repeatedly during startup.
    KillStarting,
    /// Restarts a node gracefully.
    Restart,
    /// Restarts all nodes gracefully, one at a time.
    RollingRestart,
    /// Pauses a leader.
    PauseLeader,
    /// Pauses a follower.
    PauseFollower,
    /// Pauses two nodes, or one if a group would otherwise lose its majority.
    PauseTwo,
    /// Pauses and resumes a node in rapid alternation.
    Strobe,
    /// Partitions a leader from the other nodes, but not from clients.
    IsolateLeader,
    /// Partitions a node from the other nodes and from clients.
    CutOff,
    /// Partitions the nodes into sets of two and three.
    Halves,
    /// Partitions the nodes into sets of two, two and one.
    Splinters,
    /// Partitions the nodes into two sides, with one node that reaches both.
    Bridge,
    /// Lets each node reach only its two neighbours.
    Ring,
    /// Drops a leader's packets to other nodes.
    Mute,
    /// Drops other nodes' packets to a leader.
    Deaf,
    /// Resets a node's connections to other nodes.
    Reset,
    /// Creates and heals a partition repeatedly.
    Flap,
    /// Drops a share of a node's packets.
    Loss,
    /// Limits a node's bandwidth.
    ThinLine,
    /// Delays packets to a node.
    Delay,
    /// Delays packets to all nodes, for long enough that they measure the latency.
    Distance,
    /// Reorders packets to a node.
    Reorder,
    /// Silences the first name server, and restarts a leader and the proxy.
    DeadNameServer,
    /// Makes both name servers silent or refusing, and restarts a leader.
    NoDns,
    /// Gives every name a first address that drops packets, and restarts a leader and the proxy.
    SilentAddress,
    /// Delays a leader's disk syncs.
    SlowDisk,
    /// Fails one of a node's disk syncs.
    BrokenDisk,
    /// Fills a node's disk beyond its reserve.
    FullDisk,
    /// Fills a node's disk completely before the node notices.
    DiskEnd,
    /// Damages the state of one replica.
    Damage,
    /// Gives a node a smaller LMDB map than the others, and fills it.
    FullMap,
    /// Throttles a node's CPU.
    Starve,
    /// Runs busy loops that compete with all nodes for CPU.
    Hogs,
    /// Limits a node's memory to its current usage.
    Memory,
    /// Floods a node with idle connections.
    Flood,
    /// Floods a node with clients that never finish their requests.
    Slowloris,
    /// Makes a node's wall clock jump.
    Clock,
    /// Replaces a node's data directory with an old copy.
    OldCopy,
    /// Temporarily empties the data directories of a majority of the meta group's voters.
    LostDisk,
    /// Kills a node during a partition, so that no peer or client sees its connections close.
    Vanish,
    /// Lowers a node's open file limit and floods it with connections.
    FewFiles,
    /// Kills the proxy.
    KillProxy,
    /// Pauses the proxy.
    PauseProxy,
    /// Adds a sixth node, which replaces a dead one for a while.
    Join,
    /// Drains and undrains a node.
    Drain,
    /// Drains and removes a node, restarts it from an old copy, and lets it join again.
    RemoveDrained,
    /// Kills and removes a node, restarts it, and lets it join again.
    RemoveDead,
    /// Deletes the data of two nodes in turn, and waits only for readiness in between.
    Wipe,
}

/// What a fault requires of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Nothing.
    Nothing,
    /// Network namespaces.
    Namespaces,
    /// Network namespaces and a netfilter queue.
    Queue,
    /// Network namespaces and dnsmasq.
    Dns,
    /// A file system for each node.
    Disks,
    /// strace.
    Tracer,
    /// cgroups, version 1.
    Cgroups,
    /// libfaketime.
    Faketime,
    /// HAProxy.
    Proxy,
}

use Need::{Cgroups, Disks, Dns, Faketime, Namespaces, Nothing, Proxy, Queue, Tracer};

impl Kind {
    /// All kinds, with their names in histories and their requirements.
    pub const ALL: [(Self, &'static str, Need); 52] = [
        (Self::KillLeader, "kill-leader", Nothing),
        (Self::KillFollower, "kill-follower", Nothing),
        (Self::KillTwo, "kill-two", Nothing),
        (Self::KillAll, "kill-all", Nothing),
        (Self::KillStarting, "kill-starting", Nothing),
        (Self::Restart, "restart", Nothing),
        (Self::RollingRestart, "rolling-restart", Nothing),
        (Self::PauseLeader, "pause-leader", Nothing),
        (Self::PauseFollower, "pause-follower", Nothing),
        (Self::PauseTwo, "pause-two", Nothing),
        (Self::Strobe, "strobe", Nothing),
        (Self::IsolateLeader, "isolate-leader", Namespaces),
        (Self::CutOff, "cut-off", Namespaces),
        (Self::Halves, "halves", Namespaces),
        (Self::Splinters, "splinters", Namespaces),
        (Self::Bridge, "bridge", Namespaces),
        (Self::Ring, "ring", Namespaces),
        (Self::Mute, "mute", Namespaces),
        (Self::Deaf, "deaf", Namespaces),
        (Self::Reset, "reset", Namespaces),
        (Self::Flap, "flap", Namespaces),
        (Self::Loss, "loss", Namespaces),
        (Self::ThinLine, "thin-line", Namespaces),
        (Self::Delay, "delay", Queue),
        (Self::Distance, "distance", Queue),
        (Self::Reorder, "reorder", Queue),
        (Self::DeadNameServer, "dead-name-server", Dns),
        (Self::NoDns, "no-dns", Dns),
        (Self::SilentAddress, "silent-address", Dns),
        (Self::SlowDisk, "slow-disk", Tracer),
        (Self::BrokenDisk, "broken-disk", Tracer),
        (Self::FullDisk, "full-disk", Disks),
        (Self::DiskEnd, "disk-end", Disks),
        (Self::Damage, "damage", Nothing),
        (Self::FullMap, "full-map", Nothing),
        (Self::Starve, "starve", Cgroups),
        (Self::Hogs, "hogs", Nothing),
        (Self::Memory, "memory", Cgroups),
        (Self::Flood, "flood", Nothing),
        (Self::Slowloris, "slowloris", Nothing),
        (Self::Clock, "clock", Faketime),
        (Self::OldCopy, "old-copy", Nothing),
        (Self::LostDisk, "lost-disk", Nothing),
        (Self::Vanish, "vanish", Namespaces),
        (Self::FewFiles, "few-files", Nothing),
        (Self::KillProxy, "kill-proxy", Proxy),
        (Self::PauseProxy, "pause-proxy", Proxy),
        (Self::Join, "join", Nothing),
        (Self::Drain, "drain", Nothing),
        (Self::RemoveDrained, "remove-drained", Nothing),
        (Self::RemoveDead, "remove-dead", Nothing),
        (Self::Wipe, "wipe", Nothing),
    ];

    /// The name of this kind in histories.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(kind, ..)| *kind == self).map_or("", |(_, name, _)| name)
    }

    /// Whether this fault can run alongside any other: it kills no process and sets no packet
    /// rules.
    pub fn is_companion(self) -> bool {
        matches!(self, Self::Hogs | Self::Starve | Self::Flood | Self::Slowloris | Self::ThinLine)
    }

    /// Whether this fault changes the cluster's membership.
    pub fn is_change(self) -> bool {
        matches!(
            self,
            Self::Join | Self::Drain | Self::RemoveDrained | Self::RemoveDead | Self::Wipe
        )
    }

    /// Whether this fault breaks name resolution.
    pub fn is_dns(self) -> bool {
        matches!(self, Self::DeadNameServer | Self::NoDns | Self::SilentAddress)
    }

    /// Looks up a kind by name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, of, _)| *of == name).map(|(kind, ..)| *kind)
    }
}
