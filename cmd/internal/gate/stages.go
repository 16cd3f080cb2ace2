package main

import "cmp"

// The tiers. make test runs the first, CI the first two, and make test-all all three.
const (
	change  = "change"
	ci      = "ci"
	release = "release"
)

// stage is one row of the gate.
type stage struct {
	tier    string
	command string // the arguments of make; the first names the stage
	needs   string // programs beside Go, make and git; see packageOf
	// reads matches the files that the stage reads beside the product's code and the Go tests that its command names.
	reads string
	// beside marks a stage that only computes. It runs at the lowest priority, while the other stages wait.
	beside bool
	root   bool // it makes namespaces, disks or control groups
}

const (
	documents = `\.md$|^docs/`
	sdkTests  = `^kv/client/(typescript/test|python/tests|testdata)/`
	hosts     = "ip mount mkfs.ext4 fsfreeze"
	sdkTools  = "npm protoc micromamba"
)

func stages() []stage {
	return []stage{
		{tier: change, command: "unit", reads: documents},
		{tier: change, command: "chaos-smoke"},

		{tier: ci, command: "lint", reads: ".", beside: true},
		{tier: ci, command: "lint-web", needs: "npm", beside: true},
		{tier: ci, command: "pairs", beside: true},
		{tier: ci, command: "costs", beside: true},
		{tier: ci, command: "sim-short", beside: true},
		{tier: ci, command: "reference-check", needs: "protoc", reads: documents},
		{tier: ci, command: "proto-check", needs: "protoc"},
		{tier: ci, command: "guides", needs: "jq curl", reads: documents},
		{tier: ci, command: "test-clients", root: true, needs: sdkTools + " haproxy ip", reads: documents + "|" + sdkTests},
		{tier: ci, command: "test-integration", needs: "minio vault chromium prometheus promtool jq curl npm", reads: documents},
		{tier: ci, command: "upgrade"},
		{tier: ci, command: "api-check", needs: sdkTools + " jq"},
		{tier: ci, command: "lint-chart", needs: "helm"},
		{tier: ci, command: "harness", needs: hosts, reads: documents},
		{tier: ci, command: "test-bench", reads: documents},
		{tier: ci, command: "nullcipher"},
		{tier: ci, command: "no-faults"},
		{tier: ci, command: "race", needs: "gcc"},

		{tier: release, command: "sim", beside: true},
		{tier: release, command: "random-steps", beside: true},
		{tier: release, command: "contention", beside: true},
		{tier: release, command: "scale-small", beside: true},
		{tier: release, command: "long", needs: "jq curl openssl", reads: documents},
		{tier: release, command: "race-heavy", needs: "gcc openssl"},
		{tier: release, command: "bubble", needs: "gcc"},
		{tier: release, command: "mutants"},
		{tier: release, command: "lifecycle MINUTES=2"},
		{tier: release, command: "lifecycle-mutants"},
		{tier: release, command: "fuzz-short"},
		{tier: release, command: "processes", needs: "jq", reads: documents},
		{tier: release, command: "machines", root: true, needs: hosts},
		{tier: release, command: "upgrade-older"},
		{tier: release, command: "upgrade-oldest"},
		{tier: release, command: "migration"},
		{tier: release, command: "chaos-short", root: true, needs: hosts},
		{tier: release, command: "chaos-standby SWITCHES=3"},
		{tier: release, command: "standby-manual"},
		{tier: release, command: "herd", root: true},
		{tier: release, command: "size-small", root: true},
		{tier: release, command: "soak-short"},
		{tier: release, command: "failover TRIALS=1", root: true, needs: hosts},
		{tier: release, command: "sales-day", root: true},
		{tier: release, command: "bench/crowd BENCH=-runs=1", root: true},
		{tier: release, command: "bench/scrub BENCH=-rounds=1"},
		{tier: release, command: "dist", reads: documents},
		{tier: release, command: "test-deploy", root: true, reads: documents + "|" + sdkTests, needs: "dockerd podman containerd crun iptables nft ip " +
			"openssl curl systemd-analyze npm protoc kube-apiserver kubelet kubectl helm etcd coredns docker-compose"},
	}
}

// packageOf returns the registry and the packages that have a program.
func packageOf(program string) (registry, packages string) {
	conda := map[string]string{"minio": "minio-server", "vault": "vault", "helm": "kubernetes-helm", "micromamba": "micromamba",
		"kube-apiserver": "kubernetes-server", "kubelet": "kubernetes-node", "kubectl": "kubernetes-client",
		"etcd": "etcd", "coredns": "coredns", "docker-compose": "docker-compose"}
	debian := map[string]string{"gcc": "gcc libc6-dev", "protoc": "protobuf-compiler libprotobuf-dev", "promtool": "prometheus",
		"ip": "iproute2", "mkfs.ext4": "e2fsprogs", "fsfreeze": "util-linux", "nft": "nftables", "systemd-analyze": "systemd",
		"dockerd": "docker.io", "containerd": "containerd containernetworking-plugins"}
	if name, ok := conda[program]; ok {
		return "conda-forge", name
	}
	return "Debian", cmp.Or(debian[program], program)
}
