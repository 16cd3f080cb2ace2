//go:build deploy

package deploy

import (
	"os"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestComposeCommandsFormOneCluster(t *testing.T) {
	var file struct {
		Services map[string]struct {
			Command, Volumes []string
			Environment      map[string]string
		}
	}
	text, err := os.ReadFile(root + "/deploy/compose.yaml")
	must(t, err)
	must(t, yaml.Unmarshal(text, &file))
	m := newMachine(t)
	service := func(name string) container {
		c := container{host: name, mounts: map[string]string{}, env: file.Services[name].Environment}
		for _, v := range file.Services[name].Volumes {
			volume, path, _ := strings.Cut(v, ":")
			c.mounts[path] = volume
		}
		return c
	}
	up := func(want string) (down func()) {
		m.run(service("keyfile"), file.Services["keyfile"].Command...)
		var stops []func()
		for _, name := range []string{"node1", "node2", "node3"} {
			stops = append(stops, m.serve(service(name), file.Services[name].Command...))
		}
		if got := m.run(service("form"), file.Services["form"].Command...); !strings.Contains(got, want) {
			t.Fatalf("form: %q, want %q", got, want)
		}
		return func() {
			for _, stop := range stops {
				stop()
			}
		}
	}

	down := up("2 have joined")
	cli := service("node2")
	m.run(cli, "tenant", "create", "shop")
	shop := "--credential=" + m.run(cli, "tenant", "credential", "create", "shop")
	m.run(cli, shop, "kv", "put", "colour", "blue")
	m.await(cli, `"healthy":true`, "status", "--json")
	down()

	down = up("0 have joined")
	m.await(cli, "blue", shop, "kv", "get", "colour")
	down()

	// The node that has created the cluster loses its volume, and must not create another.
	must(t, os.RemoveAll(m.volume("node1")))
	up("1 have joined")
	m.await(cli, "blue", shop, "-e", "node1:7400", "kv", "get", "colour")
}
