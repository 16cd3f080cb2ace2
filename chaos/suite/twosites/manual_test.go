package twosites

import (
	"encoding/json"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
)

var former = flag.String("former", "", "the path of the latest release's vipkv")

// operator types the manual's commands, with the contexts east, west and app.
type operator struct {
	t           *testing.T
	cli         proctest.CLI
	east, west  *site
	destination string
}

// run requires that a command succeeds and prints a text.
func (o *operator) run(want, format string, args ...any) string {
	o.t.Helper()
	o.t.Log("vipkv", format)
	return o.cli.Expect(0, want, strings.Fields(fmt.Sprintf(format, args...))...)
}

// await repeats a command until it succeeds and prints a text.
func (o *operator) await(want, format string, args ...any) {
	o.t.Helper()
	line := fmt.Sprintf(format, args...)
	for end := time.Now().Add(patience); ; time.Sleep(time.Second) {
		code, stdout, stderr := o.cli.Run(strings.Fields(line)...)
		if code == 0 && strings.Contains(stdout, want) {
			return
		} else if time.Now().After(end) {
			o.t.Fatalf("vipkv %s does not print %q: exit code %d\n%s%s", line, want, code, stdout, stderr)
		}
	}
}

// field runs a command with --json, and returns a field of its output.
func (o *operator) field(name, format string, args ...any) any {
	o.t.Helper()
	var fields map[string]any
	must(o.t, json.Unmarshal([]byte(o.run(name, format+" --json", args...)), &fields))
	return fields[name]
}

func (o *operator) backUp(site, want string) {
	o.t.Helper()
	code, stdout, stderr := o.cli.Run("backup", "run", "--to", o.destination, "--context", site)
	if code != 0 || !strings.Contains(stdout, want) || strings.Contains(stderr, "warning") {
		o.t.Fatalf("the backup on %s: exit code %d, want %q\n%s%s", site, code, want, stdout, stderr)
	}
}

// restartAll restarts each node in turn, with the operator's binary.
func (o *operator) restartAll() {
	for _, s := range []*site{o.west, o.east} {
		for n := 1; n <= s.Len(); n++ {
			o.run("", "node ok-to-stop %d --wait 2m --context %s", n, s.link.Name)
			must(o.t, s.Stop(n))
			s.SetBinary(n, o.cli.Binary)
			must(o.t, s.Start(n))
			o.await("", "status --context %s", s.link.Name)
		}
	}
}

// checkCopy requires a tenant's balance, and that its conversation has the text "hello", but not another.
func (o *operator) checkCopy(s *site, credential any, balance, gone string) {
	o.t.Helper()
	as := fmt.Sprintf("-e %s --credential %s", s.Endpoint(1), credential)
	o.run(balance, "kv get balance %s", as)
	if records := o.run("hello", "stream read room %s", as); strings.Contains(records, gone) {
		o.t.Fatalf("the copy has %q:\n%s", gone, records)
	}
}

// An operator follows the manual through the life of two sites with three nodes each.
func TestManual(t *testing.T) {
	if *binary == "" || *former == "" {
		t.Skip("needs time: give -vipkv and -former")
	}
	o := &operator{t: t, destination: "dir:" + t.TempDir(), cli: proctest.CLI{T: t, Binary: *former, Timeout: patience,
		Env: []string{"XDG_CONFIG_HOME=" + t.TempDir()}}}
	o.east = newSite(t, "east", proc.Options{Binary: *former, Nodes: 3})
	o.west = newSite(t, "west", proc.Options{Binary: *former, Nodes: 3, Keyfile: o.east.Keyfile()})
	o.pair()
	o.upgrade()
	o.rotateRootKey()
	o.drill()
	o.switchAndRestore()
	o.promoteAndRejoin()
}

func (o *operator) pair() {
	for _, s := range []*site{o.east, o.west} {
		o.run("", "context set %s -e %s --admin-credential @%s", s.link.Name, strings.Join(s.Endpoints(), ","), s.AdminFile)
	}
	o.run("", "context set app -e %s --credential %s", strings.Join(append(o.east.Endpoints(), o.west.Endpoints()...), ","),
		o.field("credential", "tenant create bank --context east"))
	o.run("ok", "kv put balance 100 --context app")
	o.run("", "conversation add room ada bob cy --context app")
	for _, message := range []string{"hello --user ada", "card-number --user ada", "from-bob --user bob", "from-cy --user cy"} {
		o.run("", "conversation send room %s --context app", message)
	}
	o.run("", "standby pair east west --link east=%s --link west=%s", strings.Join(o.east.link.Addresses, " --link east="),
		strings.Join(o.west.link.Addresses, " --link west="))
	o.run("west is the standby of tenant bank", "standby add --all --from east --to west")
	o.backUp("east", "1 full")
	o.backUp("west", "no tenant")
}

func (o *operator) upgrade() {
	o.cli.Binary = *binary
	o.restartAll()
	o.run("", "upgrade finish --yes --context west")
	o.run("", "upgrade finish --yes --context east")
	o.backUp("west", "no tenant")
	o.backUp("east", "1 incremental")
}

func (o *operator) rotateRootKey() {
	o.run("k2", "keyfile add %s", o.east.Keyfile())
	o.restartAll()
	for _, name := range []string{"east", "west"} {
		o.run("", "cluster root-key activate k2 --context %s", name)
	}
	o.await("backup", "cluster root-key list --context east")
	o.backUp("east", "1 incremental")
	for _, name := range []string{"east", "west"} {
		o.await("unused", "cluster root-key list --context %s", name)
	}
	o.run("", "keyfile remove %s k1", o.east.Keyfile())
	o.restartAll()
	o.backUp("east", "1 incremental")
}

func (o *operator) drill() {
	clone := o.field("credential", "tenant clone bank --as drill --context west")
	o.checkCopy(o.west, clone, "100", "redacted")
	o.run("ok", "kv put balance 0 -e %s --credential %s", o.west.Endpoint(1), clone)
	o.run("", "tenant delete drill --yes --context west")
	o.run("100", "kv get balance --context app")
	o.run("is identical", "standby verify bank --on west")
}

func (o *operator) switchAndRestore() {
	before := o.field("version_text", "kv put balance 200 --context app")
	o.run("", "stream redact room 3 --context app")
	o.run("west is the primary", "standby switch --all --to west")
	o.run("ok", "kv put balance 300 --context app")
	o.backUp("east", "no tenant")
	o.backUp("west", "1 incremental")
	restored := o.field("credential", "restore --from %s --tenant bank --at %s --as before --context west", o.destination, before)
	o.checkCopy(o.west, restored, "200", "card-number")
	o.run("", "tenant delete before --yes --context west")
}

func (o *operator) promoteAndRejoin() {
	o.run("is identical", "standby verify bank --on east")
	o.east.relay.Cut()
	o.west.relay.Cut()
	o.run("ok", "kv put balance 400 --context app")
	o.run("", "conversation send room too-late --user ada --context app")
	o.run("erased", "conversation erase-user bob --yes --context app")
	must(o.t, o.west.KillAll())
	o.run("east is the primary", "standby promote --all --on east --accept-loss")
	o.run("300", "kv get balance --context app")
	o.run("erased", "conversation erase-user cy --yes --context app")
	o.backUp("east", "1 full")

	o.east.relay.Heal(o.t)
	o.west.relay.Heal(o.t)
	for n := 1; n <= o.west.Len(); n++ {
		must(o.t, o.west.Launch(n))
	}
	o.await("put balance: 400", "standby lost bank --values --on west")
	o.t.Log(o.run("append room 6 user ada\n", "standby lost --all --on west"))
	o.run(`"kind":"erase"`, "standby lost bank --json --on west")
	o.cli.Expect(3, "former primary", "standby", "lost", "bank", "--on", "east")
	o.run("west is the standby", "standby rejoin --all --on west")
	o.checkCopy(o.east, o.field("credential", "tenant credential create bank --context east"), "300", "from-bob")
	lost := o.field("credential", "tenant credential create bank-lost --context west")
	until(o.t, "the clone has the erasure", func() bool {
		time.Sleep(time.Second)
		return !strings.Contains(o.run("too-late", "stream read room -e %s --credential %s", o.west.Endpoint(1), lost), "from-cy")
	})
	o.run("", "tenant delete bank-lost --yes --context west")
	o.run("is identical", "standby verify bank --on west")
	o.backUp("west", "no tenant")
	o.backUp("east", "1 incremental")
	o.await("no problems", "standby status --on east")
}
