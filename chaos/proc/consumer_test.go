package proc_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
)

// A webhook meets a message that its receiver refuses. The commands and the metrics show its consumer.
func TestConsumerCommands(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: builds the binary, and starts a node")
	}
	binary := proctest.Build(t)
	c := proctest.NewCluster(t, proc.Options{Binary: binary, Nodes: 1, Set: []string{"history=10s"}})
	secret, err := c.NewTenant(t.Context(), "acme")
	if err != nil {
		t.Fatal(err)
	}
	user := proctest.CLI{T: t, Binary: binary, Endpoints: c.Endpoints(), Credential: secret, Dir: t.TempDir(),
		Env: []string{"PATH=" + os.Getenv("PATH")}, Timeout: time.Minute}
	admin := user
	if admin.Credential, err = c.AdminCredential(); err != nil {
		t.Fatal(err)
	}
	await := func(what string, done func() bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(50 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("waited in vain for %s", what)
			}
		}
	}
	for _, body := range []string{"before", "poison", "after"} {
		user.Expect(0, "", "stream", "append", "rooms/a", body)
	}
	hook := []string{"watch", "--streams", "--prefix", "rooms/", "--cursor", "hook", "--initial-state", "--hold", "2h",
		"--attempts", "1", "--exec", "cat >batch; ! grep -q poison batch && cat batch >>received"}
	user.Expect(1, `[append "rooms/a" record 2] has failed`, hook...)
	user.Expect(0, "streams rooms/*", "consumer", "list")
	user.Expect(0, "held until", "consumer", "show", "hook")
	admin.Expect(5, "--tenant NAME", "consumer", "list")
	admin.Expect(0, `"hold_ms":7200000`, "consumer", "show", "hook", "--tenant", "acme", "--json")
	await("the metrics", func() bool {
		resp, err := http.Get("http://" + c.HTTP(1) + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return strings.Contains(string(text), `vipkv_consumer_lag_seconds{tenant="acme"}`) &&
			strings.Contains(string(text), `vipkv_consumers{state="active"} 1`)
	})

	running := user.Command(append(hook, "--dead-letter", "dead")...)
	if err := running.Start(); err != nil {
		t.Fatal(err)
	}
	await("the message behind the refused one", func() bool {
		received, _ := os.ReadFile(filepath.Join(user.Dir, "received"))
		return strings.Contains(string(received), "after")
	})
	if err := running.Process.Signal(os.Interrupt); err != nil || running.Wait() != nil {
		t.Errorf("the consumer does not end well: %v, %v", err, running.ProcessState)
	}
	user.Expect(0, "poison", "stream", "read", "dead")

	user.Expect(3, "no consumer", "consumer", "delete", "rooms/a")
	user.Expect(0, `"cursor_deleted":true`, "consumer", "delete", "hook", "--json")
	user.Expect(3, "", "kv", "get", "hook")
	user.Expect(0, `{"consumers":[]}`, "consumer", "list", "--json")
}
