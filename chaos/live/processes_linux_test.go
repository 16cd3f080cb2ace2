package live

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// startSlowNode starts a process that keeps listening for a second after SIGTERM, and returns its address.
func startSlowNode(t *testing.T) string {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	ready := filepath.Join(t.TempDir(), "ready")
	cmd := exec.CommandContext(t.Context(), "sh", "-c",
		`trap 'exec sleep 1' TERM; : >"$0"; while :; do sleep 0.1 3<&-; done`, ready)
	cmd.ExtraFiles = []*os.File{socket}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	waitFor(t, "the signal handler", func() bool { return exists(ready) })
	return l.Addr().String()
}

// The undo found the stopping node still listening, and so skipped the start command.
func TestInterruptedRestartStartsTheNode(t *testing.T) {
	started := filepath.Join(t.TempDir(), "started")
	d := &Processes{Start: map[string]string{"default": "touch " + quote(started)}}
	node := Node{ClientAddress: startSlowNode(t)}
	injection, err := d.Prepare(t.Context(), FaultRequest{Fault: "restart", Node: node})
	if err != nil {
		t.Fatal(err)
	}
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if err := injection.Inject(interrupted); err != nil {
		t.Error(err)
	}
	injection.Undo.AwaitListening = "" // the start command of this test does not listen
	if err := injection.Undo.Do(t.Context()); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "the start command", func() bool { return exists(started) })
}
