package main

import (
	"fmt"
	"slices"
	"strings"
)

// demoReady is the line that --json prints when the cluster is ready. Arrays are in the order of the nodes.
type demoReady struct {
	Endpoints       []string `json:"endpoints"`
	HTTP            []string `json:"http"`
	Tenant          string   `json:"tenant"`
	Credential      string   `json:"credential"`
	AdminCredential string   `json:"admin_credential"`
	CA              string   `json:"ca,omitempty"` // certificate's path; empty with --plaintext
	PIDs            []int    `json:"pids"`
	Data            []string `json:"data"`
}

// announce prints the cluster's addresses and credentials. It is called when the cluster is ready.
func (d *demo) announce(r demoReady) error {
	for node := range d.plan.Nodes {
		r.Data = append(r.Data, d.dir.data(node+1))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.a.showProgress("")
	d.mu.ready = true
	r.PIDs = slices.Clone(d.mu.pids)
	if d.a.json {
		return d.a.printJSON(r)
	}
	rows := [][]string{{"NODE", "PID", "CLIENTS", "HTTP", "DATA"}}
	for i := range r.Endpoints {
		rows = append(rows, []string{
			fmt.Sprint(i + 1), fmt.Sprint(r.PIDs[i]), r.Endpoints[i], r.HTTP[i], r.Data[i]})
	}
	if err := d.a.table(rows); err != nil {
		return err
	}
	ca, plaintext := r.CA, ""
	if ca == "" {
		ca, plaintext = "none: --plaintext", " VIPKV_PLAINTEXT=true"
	}
	endpoints := strings.Join(r.Endpoints, ",")
	return d.a.printf(`
tenant            %s
credential        %s
admin credential  %s
certificate       %s

Paste these:

  export VIPKV_ENDPOINTS=%s VIPKV_CREDENTIAL=%s%s
  %s kv put hello world && %s kv get hello
  %s status --credential @%s

Ctrl-C stops the cluster.
`, r.Tenant, r.Credential, r.AdminCredential, ca, endpoints, r.Credential, plaintext,
		d.exe, d.exe, d.exe, d.dir.adminCredential())
}

// handleEvent records and prints the start or end of a node's process. Until the cluster is ready, it prints only
// exits.
func (d *demo) handleEvent(e demoEvent) {
	d.mu.Lock()
	defer d.mu.Unlock()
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
	if d.a.json {
		if e.Event == "exited" && d.restartDelay > 0 {
			return // the event "restarted" will be printed instead
		}
		// Ignore the error: the cluster keeps running even if standard output is closed.
		_ = d.a.printJSON(e)
		return
	}
	d.logf("node %d %s, pid %d\n", e.Node, e.Event, e.PID)
}

// logf prints to standard error.
func (d *demo) logf(format string, args ...any) {
	d.a.showProgress("")
	fmt.Fprintf(d.a.err, "demo: "+format, args...)
}
