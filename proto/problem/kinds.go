package problem

import (
	"maps"
	"slices"
)

// Kind is a kind of problem. Kinds that concern one node begin with "node-".
type Kind string

// The kinds.
const (
	NodeDown     Kind = "node-down"
	NodeDamaged  Kind = "node-damaged"
	NodeRefused  Kind = "node-refused"
	NodeGone     Kind = "node-gone"
	NodeAwaited  Kind = "node-awaited"
	NodeStopping Kind = "node-stopping"
	NodeDrained  Kind = "node-drained"
	NodeSlow     Kind = "node-slow"
	NodeSlowDisk Kind = "node-slow-disk"
	NodeFullDisk Kind = "node-full-disk"
	NodeClock    Kind = "node-clock"
	NodeCutOff   Kind = "node-cut-off"
	NodeStranded Kind = "node-stranded"
	TimeBehind   Kind = "time-behind"
	TimeUnsure   Kind = "time-unsure"
	Policy       Kind = "policy"
	NoQuorum     Kind = "no-quorum"
	NoLeader     Kind = "no-leader"
	Replicas     Kind = "replicas"
	NoDriver     Kind = "no-driver"
	Unreadable   Kind = "unreadable"
	Alarm        Kind = "alarm"
	MoreAlarms   Kind = "more-alarms"
	Recovery     Kind = "recovery"
	OldCluster   Kind = "old-cluster"
	KeyService   Kind = "key-service"
	Standby      Kind = "standby"
	NoAnswer     Kind = "no-answer"
	Refused      Kind = "refused"
	Other        Kind = "other" // reported by a node that does not know kinds
)

// StartCommand is the command of the problems that starting a node mends.
const StartCommand = "systemctl start vipkv"

// advice is the fixed part of a problem. In remedy and command, {id} stands for the id of a node or a range.
type advice struct {
	outage                  bool
	reason, remedy, command string
}

// Kinds returns all kinds.
func Kinds() []Kind { return slices.Sorted(maps.Keys(adviceByKind())) }

func adviceByKind() map[Kind]advice {
	const majority = "Start the nodes that are down, on their machines, or repair the network between the peer ports. " +
		"If their disks are lost, see `vipkv cluster recover --help`."
	return map[Kind]advice{
		NodeDown: {false, "Its process has ended or hangs, or the network to it is cut. Its ranges have one replica less.",
			"If it will not return, `vipkv node dead {id}` replaces its replicas as soon as another node can take them. " +
				"Otherwise start it on its machine.", StartCommand},
		NodeDamaged: {false, "It has found a wrong checksum or an unreadable file in its store. Its ranges have one replica less.",
			"Replace its disk if that is failing. Move its data and identity directories away, let it join again with " +
				"`vipkv node join`, and then end its old membership.", "vipkv node remove {id}"},
		NodeRefused: {false, "Its process runs on a copy of its directories, as after a return to a disk snapshot. Its ranges have one replica less.",
			"Stop the process. If the node's newest directories still exist, start it on those. Otherwise move its data and identity " +
				"directories away, let it join again with `vipkv node join`, run `vipkv node dead {id}`, and then end its old membership.",
			"vipkv node remove {id}"},
		NodeGone: {false, "It was decommissioned and has stopped, but it is still a member.",
			"End its membership.", "vipkv node remove {id}"},
		NodeAwaited: {false, "The placement driver has just moved, and waits for each node's first heartbeat.",
			"This ends by itself within seconds. If it does not, look at the node.", "vipkv node list"},
		NodeStopping: {false, "It was told to stop, and hands over its leaders first.",
			"Start it again on its machine when it has stopped.", StartCommand},
		NodeDrained: {false, "An administrator has drained it, so the other nodes carry its load.",
			"When the maintenance is done, use the node again.", "vipkv node undrain {id}"},
		NodeSlow: {false, "Its process waits much longer for a CPU than those of the other nodes.",
			"Look on its machine for other busy processes, a low CPU limit, steal time and swapping. It leads again by itself " +
				"when it has recovered. If the machine stays slow, empty the node.", "vipkv node decommission {id}"},
		NodeSlowDisk: {false, "Its disk was much slower than those of the other replicas.",
			"It leads again by itself when its disk has recovered. If the disk is failing, empty the node.",
			"vipkv node decommission {id}"},
		NodeFullDisk: {false, "The free space on its disk is below the reserve.",
			"Free or enlarge the disk, or add as many nodes as this command asks for.", "vipkv capacity"},
		NodeClock: {false, "Its clock differs from those of most nodes. Data is safe, but its logs have wrong times.",
			"Synchronise the clock on its machine.", "timedatectl set-ntp true"},
		NodeCutOff: {false, "Pings to its peer port fail: it has ended or hangs, or a part of the network is cut.",
			"Check the network between the peer ports. If it has ended, start it on its machine.", StartCommand},
		NodeStranded: {false, "No other node can take some of its replicas.",
			"Add a node that can, or cancel the decommission.", "vipkv node decommission {id} --cancel"},
		TimeBehind: {false, "The cluster's time never jumps by itself. Keys expire late meanwhile.",
			"If the nodes' clocks are right, set the time forward.", "vipkv cluster correct-clock"},
		TimeUnsure: {false, "The cluster's time and the nodes' clocks do not agree.",
			"Compare the clocks. If they are right and this lasts, run vipkv cluster correct-clock.", "vipkv node list"},
		Policy: {false, "Too few nodes have the labels that the data needs. A policy is never weakened.",
			"Let nodes with these labels join, or change the policy with `vipkv tenant place`.", "vipkv node join-token create"},
		OldCluster: {false, "This cluster was recovered from that node's. The node has not stopped by itself, because its release " +
			"or its keyfile is older, or because the recovery was made from copies of nodes that ran on.",
			"If this cluster is a drill, make it again with `--rehearsal`. Otherwise stop the old node on its machine.", "systemctl stop vipkv"},
		NoQuorum: {true, "Most replicas are down, so these keys can be neither read nor written.", majority, StartCommand},
		NoLeader: {true, "The leader is gone, and calls for these keys wait for an election.",
			"This ends by itself within seconds. If it does not, look at the range.", "vipkv range show {id}"},
		Replicas: {false, "These ranges serve, but another failure could stop them.",
			"They recover when their nodes return, or when another node can take a replica. See what they wait for.",
			"vipkv range show {id}"},
		NoDriver: {true, "The system range has no leader that this node can reach. Writes need its timestamps.",
			"An election takes about a second. If this lasts: " + majority, StartCommand},
		Unreadable: {false, "The system range has not answered in time: it is electing a leader, or its node is overloaded.",
			"If this lasts, look at the range.", "vipkv range show 1"},
		Alarm: {false, "A comparison has found different data in the replicas of a range.",
			"When the differing replica has been replaced, compare them again.", "vipkv range verify {id}"},
		MoreAlarms: {false, "Comparisons have found different data in the replicas of many ranges.",
			"List the ranges, and verify each again.", "vipkv events --kind alarm"},
		Recovery: {true, "Revocations may have been lost with the majority or since the backup, so the tenants' calls are refused.",
			"Revoke those credentials again, then resume the tenants.", "vipkv cluster recover confirm"},
		KeyService: {true, "Tenants with keys in this Vault are served from memory until its grace ends, or refused " +
			"at once if it refuses the token. Other tenants are not affected.",
			"Start or unseal Vault, or repair the way to it. If the token is missing or refused, write a valid one to the " +
				"token-file. The nodes need no restart.", "vault status"},
		Standby: {false, "The loss of a site would now cost more than a few seconds of writes, or a tenant has no usable standby.",
			"List the paired tenants on both clusters. Each problem there says what to do.", "vipkv standby status"},
		NoAnswer: {true, "No node gives the cluster's status: most nodes are down, or cannot be reached from here.",
			majority, StartCommand},
		Refused: {false, "The credential has expired, was revoked, or is not an administrator's or a viewer's.",
			"Make another one with the admin credential, and start again with it.",
			"vipkv cluster credential create --role viewer"},
		Other: {false, "The node that reports this has an older binary, which gives no details.",
			"Finish replacing the binaries.", "vipkv upgrade status"},
	}
}
