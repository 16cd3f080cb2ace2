package demo

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/contexts"
	"github.com/vipkv/vipkv/proto/printable"
)

// Ready is the line that --json prints when the cluster is ready. Arrays are in the order of the nodes.
type Ready struct {
	Endpoints       []string `json:"endpoints"`
	HTTP            []string `json:"http"`
	API             string   `json:"api"`  // URL of the HTTP API of the first node that runs
	APIs            []string `json:"apis"` // of each node
	Tenant          string   `json:"tenant"`
	Credential      string   `json:"credential"`
	AdminCredential string   `json:"admin_credential"`
	CA              string   `json:"ca,omitempty"` // certificate's path; empty with --plaintext
	PIDs            []int    `json:"pids"`
	Console         string   `json:"console"` // link of the web console
	Data            []string `json:"data"`
	Context         string   `json:"context,omitempty"` // name of the saved context; empty if none was saved
	ContextSelected bool     `json:"context_selected"`
	UpgradeWaits    bool     `json:"upgrade_waits"` // for vipkv upgrade finish
}

// announce prints the cluster's addresses and credentials. It is called when the cluster is ready.
func (d *demo) announce(r Ready) error {
	for node := range d.plan.Nodes {
		r.Data = append(r.Data, d.dir.Data(node+1))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.a.ShowProgress("")
	d.mu.ready = true
	r.PIDs = slices.Clone(d.mu.pids)
	if d.site.ready != nil {
		d.site.ready <- r
		return nil
	}
	if d.a.JSON {
		return d.a.PrintJSON(r)
	}
	rows := [][]string{{"NODE", "PID", "CLIENTS", "METRICS", "DATA"}}
	for i := range r.Endpoints {
		rows = append(rows, []string{
			fmt.Sprint(i + 1), fmt.Sprint(r.PIDs[i]), r.Endpoints[i], r.HTTP[i], r.Data[i]})
	}
	if err := d.a.Table(rows); err != nil {
		return err
	}
	return d.a.Printf(`
tenant            %s
credential        %s
admin credential  %s
certificate       %s
HTTP/JSON         %s
console           %s

%s%s
Ctrl-C stops the cluster.
`, r.Tenant, r.Credential, r.AdminCredential, cmp.Or(r.CA, "none: --plaintext"), r.API, r.Console,
		d.firstSteps(r), d.upgradeNotice(r))
}

// firstSteps returns commands that the user can paste. Scripts evaluate the line that begins with "export".
func (d *demo) firstSteps(r Ready) string {
	export := d.exportLine(r)
	vipkv := commandName(d.exe)
	try := fmt.Sprintf("  %s kv put hello world && %[1]s kv get hello\n  %[1]s status", vipkv)
	if r.Context == "" {
		return fmt.Sprintf("Paste these:\n\n%s\n%s --credential @%s\n", export, try, cli.ShellQuote(d.absolute.AdminCredential()))
	}
	intro := fmt.Sprintf("The context %s is selected. Paste these into another terminal:\n\n", r.Context)
	if !r.ContextSelected {
		intro = fmt.Sprintf("Another context is selected. Paste these into another terminal:\n\n  %s context use %s\n",
			vipkv, r.Context)
	}
	if over := d.a.OverridingVariables(); over != "" {
		intro += "  unset " + over + "\n"
	}
	return fmt.Sprintf("%s%s\n\nFor your own programs:\n\n%s\n", intro, try, export)
}

// exportLine returns the command that gives programs the endpoints and the tenant's credential.
func (d *demo) exportLine(r Ready) string {
	export := fmt.Sprintf("  export VIPKV_ENDPOINTS=%s VIPKV_CREDENTIAL=%s", strings.Join(r.Endpoints, ","), r.Credential)
	if d.plaintext {
		export += " VIPKV_PLAINTEXT=true"
	}
	return export
}

// commandName returns the word with which a shell runs the executable: its name if PATH leads to it, or else its path.
func commandName(exe string) string {
	if found, err := exec.LookPath(filepath.Base(exe)); err == nil {
		a, errA := os.Stat(found)
		b, errB := os.Stat(exe)
		if errA == nil && errB == nil && os.SameFile(a, b) {
			return cli.ShellQuote(filepath.Base(exe))
		}
	}
	return cli.ShellQuote(exe)
}

// saveContext saves the demo's context, and records its name in r. The demo is usable without a context, so a failure
// is only reported.
func (d *demo) saveContext(r *Ready) {
	if d.noContext {
		return
	}
	err := contexts.Update(contexts.Path(d.a.Env), func(set *contexts.Set) error {
		r.Context = set.AddDemo(cmp.Or(d.site.name, "demo"), contexts.Context{
			Endpoints: r.Endpoints, Credential: r.Credential, AdminCredential: r.AdminCredential,
			Plaintext: d.plaintext, Demo: string(d.absolute),
		})
		r.ContextSelected = set.Selected == r.Context
		return nil
	})
	if err != nil {
		r.Context, r.ContextSelected = "", false
		d.logf("continuing without a context: %v\n", err)
	}
}

// handleEvent records and prints the start or end of a node's process. Until the cluster is ready, it prints only
// exits.
func (d *demo) handleEvent(e Event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.mu.pids) < e.Node {
		d.mu.pids = append(d.mu.pids, 0)
	}
	d.mu.pids[e.Node-1] = e.PID
	if e.Event == "exited" {
		d.mu.pids[e.Node-1] = 0
	}
	if !d.mu.ready {
		if e.Event == "exited" {
			d.logf("node %d ended with exit code %d; its log: %s\n", e.Node, e.Code, d.dir.log(e.Node))
		}
		return
	}
	if e.Site = d.site.name; d.a.JSON {
		if e.Event == "exited" && d.restartDelay > 0 {
			return // the event "restarted" will be printed instead
		}
		// Ignore the error: the cluster keeps running even if standard output is closed.
		_ = d.a.PrintJSON(e)
		return
	}
	if e.Event == "exited" && e.Code > 0 {
		d.logf("node %d exited with code %d, pid %d; its log: %s\n", e.Node, e.Code, e.PID, d.dir.log(e.Node))
		return
	}
	if e.PID == 0 {
		d.logf("node %d %s\n", e.Node, e.Event)
		return
	}
	d.logf("node %d %s, pid %d\n", e.Node, e.Event, e.PID)
}

// logf prints to standard error.
func (d *demo) logf(format string, args ...any) {
	d.a.ShowProgress("")
	fmt.Fprint(d.a.Err, printable.Text(fmt.Sprintf(cmp.Or(d.site.name, "demo")+": "+format, args...)))
}
