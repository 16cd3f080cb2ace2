package main

import (
	"cmp"
	"fmt"
)

// The tiers. make test runs the first, and CI the first two. The others have a make target of their name.
const change, ci, release, explore = "change", "ci", "release", "explore"

// stage is one row of the gate.
type stage struct {
	tier    string
	command string // the arguments of make; the first names the stage
	needs   string // programs beside Go, make and git; see packageOf
	subject string // paths after whose change the release repeats the stage, or the exploration prefers it
	beside  bool   // it only computes, so it runs at the lowest priority beside the other stages
	root    bool   // it makes namespaces, disks or control groups
	slices  int    // the number of parts that run and are recorded separately; 0: it is not divided
	minutes int    // what the exploration expects it, or one slice, to take on two cores
}

const (
	hosts    = "ip mount mkfs.ext4 fsfreeze"
	sdkTools = "npm protoc micromamba"
	core     = "go.mod raftstore txn placement proto encryption kv/node kv/gateway kv/backup kv/standby kv/tenant" // replication, transactions and formats
)

func stages() (all []stage) {
	for _, s := range []stage{
		{tier: change, command: "unit"},
		{tier: change, command: "chaos-smoke"},

		{tier: ci, command: "lint", beside: true},
		{tier: ci, command: "lint-web", needs: "npm", beside: true},
		{tier: ci, command: "pairs", beside: true},
		{tier: ci, command: "costs", beside: true},
		{tier: ci, command: "sim-short", beside: true},
		{tier: ci, command: "race-build", needs: "gcc", beside: true},
		{tier: ci, command: "reference-check", needs: "protoc"},
		{tier: ci, command: "proto-check", needs: "protoc"},
		{tier: ci, command: "guides", needs: "jq curl"},
		{tier: ci, command: "test-clients", root: true, needs: sdkTools + " haproxy ip"},
		{tier: ci, command: "test-integration", needs: "minio vault chromium prometheus promtool jq curl npm"},
		{tier: ci, command: "upgrade"},
		{tier: ci, command: "api-check", needs: sdkTools + " jq"},
		{tier: ci, command: "lint-chart", needs: "helm"},
		{tier: ci, command: "stalls"},
		{tier: ci, command: "harness", needs: hosts},
		{tier: ci, command: "test-bench"},
		{tier: ci, command: "race", needs: "gcc"},

		{tier: release, command: "random-steps", beside: true},
		{tier: release, command: "contention", beside: true},
		{tier: release, command: "scale-small", beside: true},
		{tier: release, command: "installation", needs: "dpkg"},
		{tier: release, command: "lifecycle-fixed", subject: core},
		{tier: release, command: "bubble-plain", subject: core},
		{tier: release, command: "nullcipher"},
		{tier: release, command: "no-faults"},
		{tier: release, command: "long", needs: "jq curl openssl"},
		{tier: release, command: "machines", root: true, needs: hosts},
		{tier: release, command: "upgrade-older"},
		{tier: release, command: "upgrade-oldest"},
		{tier: release, command: "migration"},
		{tier: release, command: "chaos-short", root: true, needs: hosts, subject: core},
		{tier: release, command: "chaos-standby SWITCHES=3"},
		{tier: release, command: "standby-manual"},
		{tier: release, command: "herd ROWS=pause,switch,starved", root: true},
		{tier: release, command: "size-small", root: true},
		{tier: release, command: "soak-short"},
		{tier: release, command: "failover TRIALS=1", root: true, needs: hosts},
		{tier: release, command: "sales-day", root: true},
		{tier: release, command: "overload-http", root: true},

		{tier: explore, command: "lifecycle-mutants", minutes: 8, subject: "chaos/mutants"},
		{tier: explore, command: "mutants", minutes: 4, subject: "chaos/mutants chaos/check"},
		{tier: explore, command: "processes", minutes: 5, slices: 3, needs: "jq", subject: "chaos/proc chaos/live"},
		{tier: explore, command: "fuzz-short", minutes: 3, slices: 6},
		{tier: explore, command: "bubble", minutes: 6, slices: 8, needs: "gcc"},
		{tier: explore, command: "race-heavy", minutes: 14, needs: "gcc openssl"},
		{tier: explore, command: "properties", minutes: 4},
		{tier: explore, command: "sim", minutes: 10},
		{tier: explore, command: "herd ROWS=kill,peak,restart", minutes: 8, root: true},
		{tier: explore, command: "herd ROWS=sdk,values", minutes: 6, root: true},
		{tier: explore, command: "bench/crowd BENCH=-runs=1", minutes: 2},
		{tier: explore, command: "bench/scrub BENCH=-rounds=1", minutes: 2},
		{tier: explore, command: "dist", minutes: 10},
		{tier: explore, command: "test-deploy", minutes: 14, root: true, subject: "deploy cmd/internal/deploy", needs: "dockerd podman containerd " +
			"crun iptables nft ip openssl curl systemd-analyze npm protoc kube-apiserver kubelet kubectl helm etcd coredns docker-compose"},
	} {
		for i := range max(s.slices, 1) {
			if all = append(all, s); s.slices > 0 {
				all[len(all)-1].command += fmt.Sprintf(" SLICE=%d/%d", i+1, s.slices)
			}
		}
	}
	return all
}

// packageOf returns the registry and the packages that have a program.
func packageOf(program string) (registry, packages string) {
	conda := map[string]string{"minio": "minio-server", "vault": "vault", "helm": "kubernetes-helm", "micromamba": "micromamba",
		"kube-apiserver": "kubernetes-server", "kubelet": "kubernetes-node", "kubectl": "kubernetes-client",
		"etcd": "etcd", "coredns": "coredns", "docker-compose": "docker-compose", "npm": "nodejs=26"}
	debian := map[string]string{"gcc": "gcc libc6-dev", "protoc": "protobuf-compiler libprotobuf-dev", "promtool": "prometheus",
		"ip": "iproute2", "mkfs.ext4": "e2fsprogs", "fsfreeze": "util-linux", "nft": "nftables", "systemd-analyze": "systemd",
		"dockerd": "docker.io", "containerd": "containerd containernetworking-plugins"}
	if name, ok := conda[program]; ok {
		return "conda-forge", name
	}
	return "Debian", cmp.Or(debian[program], program)
}
