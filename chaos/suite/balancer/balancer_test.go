//go:build linux

package balancer_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/host/netns"
	"github.com/vipkv/vipkv/chaos/host/sandbox"
	"github.com/vipkv/vipkv/chaos/host/sandbox/sandboxtest"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/suite/balancer/writertest"
	"github.com/vipkv/vipkv/kv/client"
)

var (
	binary      = flag.String("vipkv", "", "the program of the nodes")
	typescript  = flag.String("typescript", "", "writer.mjs, in a project that has the npm package")
	python      = flag.String("python", "", "writer.py, in a folder that has the wheel's package")
	interpreter = flag.String("interpreter", "python3", "runs writer.py")
)

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(sandbox.Main(m.Run))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Writes and watches go on while the fault lasts, and no record is lost or doubled. The pauses are printed, not judged.
func TestClientsLeaveABadNode(t *testing.T) {
	if *binary == "" {
		t.Skip("needs HAProxy and the clients' packages: make test-clients")
	}
	sandboxtest.Need(t, "network namespaces", netns.Probe)
	c, network := startCluster(t)
	credential, err := c.NewTenant(t.Context(), "app")
	must(t, err)
	others := func(n int) []int { return []int{n%3 + 1, (n+1)%3 + 1} }
	cutOff := func(n int) error {
		for _, other := range others(n) {
			network.Cut(netns.Host(n), netns.Host(other))
			network.Cut(netns.Host(other), netns.Host(n))
		}
		return nil
	}
	for _, fault := range []struct {
		name       string
		make, heal func(node int) error
	}{
		{"cut-off", cutOff, func(int) error { network.HealAll(); return nil }},
		{"frozen", c.Pause, c.Resume},
		{"killed", c.Kill, c.Start},
	} {
		if !t.Run(fault.name, func(t *testing.T) {
			must(t, c.WaitCaughtUp(t.Context()))
			node, err := c.LeaderOf(t.Context(), "app", []byte("k"))
			must(t, err)
			h := startHAProxy(t, c)
			h.setState(others(node), "drain", "DRAIN") // so that all clients begin at the leader
			writers := startWriters(t, fault.name, h.endpoint, credential)
			h.setState(others(node), "ready", "UP")

			began := time.Now()
			must(t, fault.make(node))
			h.await(node, "DOWN")
			dropped := time.Now()
			t.Logf("HAProxy has dropped node %d after %v", node, dropped.Sub(began).Round(100*time.Millisecond))
			for _, w := range writers {
				w.AwaitProgress()
				appends, watch := w.Pauses(began)
				late, _ := w.Pauses(dropped)
				t.Logf("%-19s writes paused for %v (%v after the drop; target: 5s), the watch for %v", w.Stream+":", appends, late, watch)
			}

			must(t, fault.heal(node)) // the node may now execute the attempts that it has got
			h.await(node, "UP")
			direct, err := c.Open(credential)
			must(t, err)
			for _, w := range writers {
				w.AwaitProgress()
				w.Finish(direct)
			}
		}) {
			return
		}
	}
}

// startCluster starts three nodes, each in a network namespace of its own.
func startCluster(t *testing.T) (*proc.Cluster, *netns.Network) {
	network, err := netns.New(1)
	must(t, err)
	t.Cleanup(func() { must(t, network.Close()) })
	must(t, exec.Command("ip", "link", "set", "lo", "up").Run()) // the sandbox's loopback, for HAProxy
	dir := t.TempDir()
	return proctest.NewCluster(t, proc.Options{Binary: *binary, Dir: dir,
		Args: func(int) []string { return []string{"--names", "127.0.0.1"} },
		Site: func(n int) (proc.Site, error) {
			host := netns.Host(n)
			return proc.Site{IP: network.Addr(host).String(), Data: filepath.Join(dir, fmt.Sprint("node", n)),
				Enter: func() error { return network.Enter(host) }}, network.AddHost(host)
		}}), network
}

// startWriters starts a writer in each language, and waits until all are at work.
func startWriters(t *testing.T, prefix, endpoint, credential string) []*writertest.Writer {
	writers := []*writertest.Writer{writertest.Start(t, prefix+"/Go", goProgram(endpoint, credential))}
	for _, p := range []struct{ language, runner, file string }{{"TypeScript", "node", *typescript}, {"Python", *interpreter, *python}} {
		if p.file != "" {
			program := writertest.Command(endpoint, credential, p.runner, p.file, fmt.Sprint(writertest.Patience.Seconds()))
			writers = append(writers, writertest.Start(t, prefix+"/"+p.language, program))
		}
	}
	for _, w := range writers {
		w.AwaitProgress()
	}
	return writers
}

// goProgram is the Program for Go. It cannot reach the addresses that the nodes advertise.
func goProgram(endpoint, credential string) writertest.Program {
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		if addr != endpoint {
			return nil, errors.New("only the balancer is reachable")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	return func(stop context.Context, stream string, out io.Writer) error {
		c, err := client.Open(stop, client.Options{Endpoints: []string{endpoint}, Credential: credential, Dial: dial, Timeout: writertest.Patience})
		if err != nil {
			return err
		}
		defer c.Close()
		watched := make(chan error, 1)
		go func() { watched <- printChanges(stop, c, stream, out) }()
		for n := 1; len(watched) == 0 && observe.Sleep(stop, 50*time.Millisecond) == nil; n++ {
			done, err := c.Append(context.WithoutCancel(stop), stream, []client.Record{{Body: []byte(strconv.Itoa(n))}}, client.AppendOptions{})
			if err != nil {
				return err
			}
			fmt.Fprintln(out, "appended", done.LastSeq)
		}
		return <-watched
	}
}

func printChanges(stop context.Context, c *client.Client, stream string, out io.Writer) error {
	for batch, err := range c.Watch(stop, client.Stream(stream), client.WatchOptions{InitialState: true}) {
		if err != nil && stop.Err() == nil {
			return err
		}
		for _, change := range batch.Changes {
			fmt.Fprintln(out, "watched", string(change.Record.Body))
		}
	}
	return nil
}
