//go:build deploy

package deploy

import (
	"os"
	"strings"
	"testing"
)

// TestComposeCommandsFormOneCluster follows docs/deploy/containers.md.
func TestComposeCommandsFormOneCluster(t *testing.T) {
	if !enterBox(t) {
		return
	}
	serve(t, nil, "dockerd")
	await(t, "", nil, "docker", "info")
	run(t, append(os.Environ(), "ENGINE=docker", "DOCKER_BUILDKIT=0"), root+"/tools/image.sh")
	compose := func(args ...string) string {
		t.Helper()
		return run(t, nil, append([]string{"docker-compose", "-f", root + "/deploy/compose.yaml"}, args...)...)
	}
	vipkv := func(args ...string) string {
		t.Helper()
		return compose(append([]string{"exec", "-T", "node1", "vipkv"}, args...)...)
	}
	up := func(want string) {
		t.Helper()
		compose("up", "-d", "--wait")
		if got := compose("logs", "form"); !strings.Contains(got, want) {
			t.Fatalf("form: %q, want %q", got, want)
		}
	}

	up("2 have joined")
	vipkv("status")
	vipkv("tenant", "create", "shop")
	shop := "--credential=" + vipkv("tenant", "credential", "create", "shop")
	binary := build(t)
	run(t, nil, binary, shop, "-e", "127.0.0.1:7410", "kv", "put", "colour", "blue")
	get := func() {
		t.Helper()
		if got := vipkv(shop, "-e", "node1:7400", "kv", "get", "colour"); got != "blue" {
			t.Fatalf("the value is %q", got)
		}
	}
	compose("down")

	up("0 have joined")
	vipkv("status")
	get()
	compose("down")

	// The node that has created the cluster loses its volume, and must not create another.
	run(t, nil, "docker", "volume", "rm", "vipkv_node1")
	up("1 have joined")
	get()
	vipkv("node", "remove", "1")
	compose("down", "-v")
}
