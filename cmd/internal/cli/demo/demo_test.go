package demo

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/start"
	"github.com/vipkv/vipkv/kv/node"
	clusterversion "github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func ports(from int) func(int) ([]string, error) {
	return func(n int) (out []string, err error) {
		for i := range n {
			out = append(out, fmt.Sprintf("127.0.0.1:%d", from+i))
		}
		return out, nil
	}
}

func TestPlanDemo(t *testing.T) {
	first, err := planDemo(0, demoPlan{}, ports(100))
	if err != nil || len(first.Nodes) != 3 || first.Nodes[2].ListenHTTP != "127.0.0.1:108" {
		t.Fatalf("%+v %v", first, err)
	}
	again, err := planDemo(0, first, ports(200))
	if err != nil || !reflect.DeepEqual(again, first) {
		t.Errorf("a second run has other addresses: %+v %v", again, err)
	}
	five, err := planDemo(5, first, ports(200))
	if err != nil || len(five.Nodes) != 5 || !reflect.DeepEqual(five.Nodes[:3], first.Nodes) ||
		five.Nodes[3].Listen != "127.0.0.1:200" {
		t.Errorf("%+v %v", five, err)
	}
	if _, err := planDemo(2, first, ports(1)); err == nil {
		t.Error("a node with data was left out")
	}
	one, err := planDemo(1, demoPlan{}, freeAddresses)
	if err != nil || len(one.Nodes) != 1 || one.Nodes[0].Listen == one.Nodes[0].ListenPeer {
		t.Errorf("%+v %v", one, err)
	}
}

func TestPlanIsKept(t *testing.T) {
	p, err := planDemo(2, demoPlan{}, ports(1))
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "demo.json")
	if err := cli.WriteJSONFile(file, p); err != nil {
		t.Fatal(err)
	}
	got, err := loadDemoPlan(file)
	if err != nil || !reflect.DeepEqual(got, p) {
		t.Errorf("%+v %v", got, err)
	}
}

func TestStartArgsOfADemo(t *testing.T) {
	p, err := planDemo(3, demoPlan{}, ports(1))
	if err != nil {
		t.Fatal(err)
	}
	set := []string{"split-bytes=1", "lost-after=2s"}
	first := strings.Join(p.startArgs("d", 1, set), " ")
	want := "start --data d/node1 --keyfile d/keyfile --listen 127.0.0.1:1 --listen-peer 127.0.0.1:2" +
		" --listen-http 127.0.0.1:3 --init --admin-credential-out d/admin.credential" +
		fmt.Sprintf(" --set cache-bytes=%d --set split-bytes=1 --set lost-after=2s", node.DefaultCacheBytes()/3)
	if first != want {
		t.Errorf("got  %s\nwant %s", first, want)
	}
	third := strings.Join(p.startArgs("d", 3, nil), " ")
	if strings.Contains(third, "--init") || strings.Contains(third, "admin-credential") {
		t.Errorf("got %s", third)
	}
	// vipkv start accepts these arguments.
	a := &cli.App{Err: &strings.Builder{}, Out: &strings.Builder{}, Env: func(string) string { return "" }}
	root := cli.NewGroup("vipkv", "", start.Commands(a)...)
	c, args, err := root.Find(p.startArgs("d", 3, set))
	if err != nil || c.Name() != "start" {
		t.Fatal(err)
	}
	if err := c.ParseFlags(args); err != nil || len(c.Flags().Args()) != 0 {
		t.Errorf("%v %v", c.Flags().Args(), err)
	}
}

// A child is started again when it ends, and stopped with SIGTERM when the demo ends.
func TestDemoChild(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	events := make(chan Event, 100)
	marker := filepath.Join(t.TempDir(), "ran")
	c := &demoChild{
		node: 1, exe: "/bin/sh", log: filepath.Join(t.TempDir(), "log"), restartDelay: time.Millisecond,
		args:   []string{"-c", `if [ -e "$0" ]; then exec sleep 600; fi; touch "$0"; exit 3`, marker},
		report: func(e Event) { events <- e },
	}
	done := make(chan error, 1)
	go func() { done <- c.run(ctx) }()
	for _, want := range []string{"started", "exited", "restarted"} {
		if e := <-events; e.Event != want || e.Node != 1 || e.PID == 0 || (want == "exited" && e.Code != 3) {
			t.Fatalf("got %+v, want %s", e, want)
		}
	}
	begin := time.Now()
	cancel()
	if err := <-done; err != nil || time.Since(begin) > demoStopTimeout/2 {
		t.Errorf("stopped after %v: %v", time.Since(begin), err)
	}
	// A node that cannot run is not restarted.
	c.args = []string{"-c", fmt.Sprintf("exit %d", cli.ExitDirectory)}
	err := c.run(t.Context())
	if code, _ := cli.Explain(err); code != cli.ExitDirectory {
		t.Errorf("got %v", err)
	}
	c.args, c.restartDelay = []string{"-c", "exit 1"}, 0
	if err := c.run(t.Context()); err != nil {
		t.Error(err)
	}
}

// Nodes get their ids in the order in which they join. The demo's node n must get id n.
func TestNodesAddedToADemoDoNotJoinAtOnce(t *testing.T) {
	a := &cli.App{Env: func(string) string { return "" }}
	d := &demo{a: a, dir: Dir(t.TempDir())}
	if err := d.prepare(3); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(d.dir.AdminCredential(), []byte("of an earlier run"), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	started := 0
	if err := d.bringUp(ctx, func(int) { started++ }); err == nil || started != 1 {
		t.Errorf("started %d nodes before node 1 was live; %v", started, err)
	}
}

func TestDemoTellsOfAWaitingUpgrade(t *testing.T) {
	const newest = uint32(clusterversion.Newest)
	d := &demo{exe: "/opt/vipkv", absolute: "/srv/demo"}
	for _, c := range []struct {
		version, target uint32
		context, want   string
	}{
		{1, 1, "demo-2", "/opt/vipkv upgrade finish --context demo-2\n"},
		{newest - 1, 0, "", "upgrade finish -e 127.0.0.1:1 --credential @/srv/demo/admin.credential\n"},
		{1, newest, "demo", ""},
		{newest, newest, "demo", ""},
	} {
		got := d.upgradeNotice(Ready{Endpoints: []string{"127.0.0.1:1"}, Context: c.context,
			UpgradeWaits: upgradeWaits(&vipkvpb.Upgrade{Version: c.version, Target: c.target})})
		if !strings.HasSuffix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestDemoWithoutAPlaceForItsContext(t *testing.T) {
	env := map[string]string{"HOME": writeFile(t, "no directory", "")}
	var out bytes.Buffer
	a := &cli.App{Out: &out, Err: &out, Env: func(name string) string { return env[name] }}
	d := &demo{a: a, exe: "/opt/my tools/vipkv", absolute: "/srv/demo"}
	ready := Ready{Endpoints: []string{"127.0.0.1:1"}}
	d.saveContext(&ready)
	steps := d.firstSteps(ready)
	if !strings.Contains(out.String(), "continuing without a context") || !strings.Contains(steps, "export VIPKV_ENDPOINTS=") ||
		!strings.Contains(steps, "'/opt/my tools/vipkv' status --credential @/srv/demo/admin.credential") {
		t.Errorf("%s%s", &out, steps)
	}
}

func writeFile(t *testing.T, name, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
