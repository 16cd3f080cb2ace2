package nemesis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Capability is the ability that a fault driver (see chaos/live) needs to inject a fault.
type Capability string

// The capabilities.
const (
	Process Capability = "process" // kill, pause and start a node's process
	Network Capability = "network" // drop or delay messages of nodes and clients
	Disk    Capability = "disk"    // act on the disk that holds a node's data
	Clock   Capability = "clock"   // change the time that a node sees
	Limits  Capability = "limits"  // limit the CPU or memory of a node
	Members Capability = "members" // add machines, or remove them for good
	Admin   Capability = "admin"   // call the admin API; needs no access to hosts
	Client  Capability = "client"  // control the harness's own clients; needs no access to hosts
)

// Kind says how a fault's targets are chosen.
type Kind string

// The kinds of targets. Nodes are chosen when the fault begins.
const (
	One       Kind = "one"       // a random node
	Minority  Kind = "minority"  // as many nodes as can fail while every range keeps its quorum
	Leader    Kind = "leader"    // the node that leads the range of Target.Key, or the most ranges
	Placement Kind = "placement" // the node that runs the active placement driver
	All       Kind = "all"       // all nodes at once
	Numbered  Kind = "node"      // the node with a given id
	Range     Kind = "range"     // a range that holds keys of the workloads
	Harness   Kind = "clients"   // the harness's own clients
)

// Fault is one kind of fault.
type Fault struct {
	Name    string
	Text    string // a description in one sentence
	Needs   Capability
	Targets []Kind // possible kinds of targets; the first is the default
	// RisksQuorum is true if the fault can keep its targets from taking part in Raft. A range can then lose its quorum.
	RisksQuorum bool
	// LosesData is true if the targets lose data that they had not replicated to other nodes.
	LosesData bool
	// Aliases lists the simulator's names for this fault and its variants.
	Aliases []string
}

// nodeKinds returns the kinds of targets that select nodes.
func nodeKinds() []Kind { return []Kind{One, Minority, Leader, Placement, All, Numbered} }

// Faults returns all kinds of faults, grouped by the part of the system that they affect.
func Faults() []Fault {
	return []Fault{
		{Name: "kill", Needs: Process, Targets: nodeKinds(), RisksQuorum: true,
			Aliases: []string{"crash", "crash-all", "lose-zone"},
			Text:    "The process ends without notice, and is started again."},
		{Name: "restart", Needs: Process, Targets: nodeKinds(), RisksQuorum: true,
			Aliases: []string{"retire"},
			Text:    "The process is asked to end, ends, and is started again."},
		{Name: "pause", Needs: Process, Targets: nodeKinds(), RisksQuorum: true,
			Text: "The process is suspended with all its connections open, and resumed."},
		{Name: "power-loss", Needs: Disk, Targets: nodeKinds(), RisksQuorum: true, LosesData: true,
			Text: "The machine loses power and all unsynced writes; it is started again."},
		{Name: "wipe", Needs: Disk, Targets: nodeKinds(), RisksQuorum: true, LosesData: true,
			Text: "The process ends and its data is removed; it comes back as a new node."},
		{Name: "unmount", Needs: Disk, Targets: nodeKinds(), RisksQuorum: true,
			Text: "The process starts without its disk, which is mounted again later."},
		{Name: "twin", Needs: Process, Targets: nodeKinds(), RisksQuorum: true,
			Text: "A second process runs on a copy of a node's directories."},

		{Name: "isolate", Needs: Network, Targets: nodeKinds(), RisksQuorum: true,
			Aliases: []string{"strand"},
			Text:    "No messages pass between a node and the other nodes."},
		{Name: "cut", Needs: Network, Targets: nodeKinds(), RisksQuorum: true,
			Text: "Messages from one node to one other node are dropped."},
		{Name: "cut-pair", Needs: Network, Targets: nodeKinds(), RisksQuorum: true,
			Text: "A node and one other node do not reach each other; all others reach both."},
		{Name: "cut-send", Needs: Network, Targets: nodeKinds(), RisksQuorum: true,
			Text: "Messages from a node to other nodes are dropped; it still receives theirs."},
		{Name: "cut-receive", Needs: Network, Targets: nodeKinds(), RisksQuorum: true,
			Text: "Messages from other nodes to a node are dropped; they still receive its own."},
		{Name: "cut-client", Needs: Network, Targets: nodeKinds(), Aliases: []string{"client-cut"},
			Text: "Clients do not reach a node; other nodes do."},
		{Name: "halves", Needs: Network, Targets: []Kind{All}, RisksQuorum: true,
			Text: "The nodes are split into two groups that do not reach each other."},
		{Name: "clog", Needs: Network, Targets: nodeKinds(), RisksQuorum: true,
			Text: "Messages on some links are held back, and arrive late and all at once."},
		{Name: "swizzle", Needs: Network, Targets: []Kind{Minority, All}, RisksQuorum: true,
			Text: "Links are cut one after the other and restored in another order."},
		{Name: "loss", Needs: Network, Targets: nodeKinds(), Text: "Some messages are lost."},
		{Name: "delay", Needs: Network, Targets: nodeKinds(), Text: "Messages arrive late."},
		{Name: "duplicate", Needs: Network, Targets: nodeKinds(), Text: "Some messages arrive twice."},
		{Name: "replay", Needs: Network, Targets: nodeKinds(), Text: "Old messages arrive again."},
		{Name: "bandwidth", Needs: Network, Targets: nodeKinds(), Aliases: []string{"slow-net"},
			Text: "Links have little bandwidth."},
		{Name: "lag", Needs: Network, Targets: nodeKinds(),
			Text: "A follower receives nothing for long enough to need a range snapshot."},

		{Name: "disk-stall", Needs: Disk, Targets: nodeKinds(), RisksQuorum: true,
			Aliases: []string{"log-stall"},
			Text:    "Writes to the disk hang until the fault ends."},
		{Name: "apply-stall", Needs: Disk, Targets: nodeKinds(),
			Text: "A node delays applying committed entries."},
		{Name: "disk-slow", Needs: Disk, Targets: nodeKinds(),
			Text: "The disk is many times slower."},
		{Name: "disk-full", Needs: Disk, Targets: nodeKinds(), RisksQuorum: true,
			Aliases: []string{"low-disk"},
			Text:    "The disk has no free space for a while."},
		{Name: "disk-eio", Needs: Disk, Targets: nodeKinds(), RisksQuorum: true,
			Aliases: []string{"disk-error"},
			Text:    "Reads and writes of the disk fail."},
		{Name: "disk-rot", Needs: Disk, Targets: nodeKinds(), RisksQuorum: true, LosesData: true,
			Aliases: []string{"rot"},
			Text:    "Bytes on the disk are silently corrupted."},

		{Name: "clock-jump", Needs: Clock, Targets: nodeKinds(), Aliases: []string{"clock-wrong"},
			Text: "A node's clock jumps ahead or back."},
		{Name: "clock-rate", Needs: Clock, Targets: nodeKinds(),
			Text: "A node's clock runs faster or slower."},
		{Name: "cpu-starve", Needs: Limits, Targets: nodeKinds(),
			Text: "A node gets a small part of a CPU."},
		{Name: "memory-limit", Needs: Limits, Targets: nodeKinds(), Text: "A node gets little memory."},

		{Name: "add-node", Needs: Members, Targets: []Kind{Harness}, Aliases: []string{"add-zone"}, Text: "A node joins."},
		{Name: "remove-node", Needs: Members, Targets: nodeKinds(), RisksQuorum: true, LosesData: true,
			Text: "A node is removed for good."},

		{Name: "transfer-leader", Needs: Admin, Targets: []Kind{Range}, Aliases: []string{"transfer"},
			Text: "A range's leadership is handed to another node."},
		{Name: "ping-pong", Needs: Admin, Targets: []Kind{Range},
			Text: "A range's leadership is handed away and back, several times."},
		{Name: "split", Needs: Admin, Targets: []Kind{Range},
			Text: "A range is split; the split is not undone afterwards."},
		{Name: "split-crash", Needs: Process, Targets: []Kind{Range}, RisksQuorum: true,
			Text: "A range is split and a node with one of its replicas is killed at that moment."},
		{Name: "split-behind", Needs: Network, Targets: []Kind{Range},
			Text: "A range is split while one of its replicas receives nothing."},
		{Name: "move", Needs: Admin, Targets: []Kind{Range},
			Text: "A replica is moved to another store."},
		{Name: "place", Needs: Admin, Targets: []Kind{Range},
			Text: "A tenant gets another policy of placement."},
		{Name: "decommission", Needs: Admin, Targets: nodeKinds(),
			Text: "A running node is emptied of its replicas."},

		{Name: "disconnect", Needs: Client, Targets: []Kind{Harness},
			Text: "All clients lose their connections and their calls in flight, and reconnect."},
		{Name: "hot-key", Needs: Client, Targets: []Kind{Harness},
			Text: "One key is read and written as fast as possible."},
	}
}

// Find returns the fault that has name as its Name or in Aliases.
func Find(name string) (Fault, bool) {
	for _, f := range Faults() {
		if f.Name == name || slices.Contains(f.Aliases, name) {
			return f, true
		}
	}
	return Fault{}, false
}

// Target is the target of a fault.
type Target struct {
	Kind Kind
	Key  string // for Leader: a key in the range; empty: the node that leads the most ranges
	Node uint64 // for Numbered: the node's id
}

// ParseTarget reads "one", "minority", "leader", "leader:KEY", "placement", "all", "node:3", "range" or "clients".
func ParseTarget(s string) (Target, error) {
	kind, rest, hasColon := strings.Cut(s, ":")
	t := Target{Kind: Kind(kind)}
	switch t.Kind {
	case Leader:
		t.Key = rest
		if hasColon && rest == "" {
			return t, fmt.Errorf("target %q needs a key after the colon", s)
		}
		return t, nil
	case Numbered:
		n, err := strconv.ParseUint(rest, 10, 64)
		if err != nil || n == 0 {
			return t, fmt.Errorf("target %q needs a node id, as in node:3", s)
		}
		t.Node = n
		return t, nil
	case One, Minority, Placement, All, Range, Harness:
		if !hasColon {
			return t, nil
		}
	}
	return t, fmt.Errorf("unknown target %q: want one, minority, leader, leader:KEY, placement, "+
		"all, node:ID, range or clients", s)
}
