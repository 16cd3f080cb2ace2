package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"text/template"
)

// Template defines a fault by commands for sh. In each command, {{.ID}}, {{.Host}}, {{.ClientAddress}},
// {{.PeerAddress}}, {{.HTTPAddress}}, {{.Locality.zone}} and {{.Vars.name}} describe the node, {{.Peers}} lists the
// other nodes, {{.Seconds}} is the duration of the fault, and {{quote X}} quotes X for the shell. Without a Check
// command, the fault counts as effective when the node no longer answers.
type Template struct {
	Do    string `yaml:"do"`    // injects the fault
	Undo  string `yaml:"undo"`  // ends the fault; must be harmless if the fault is not active
	Check string `yaml:"check"` // exits with 0 if the fault has an effect; optional
}

// Exec injects faults by running commands that the user writes. It covers the faults that have no built-in driver.
type Exec struct {
	Faults map[string]Template `yaml:"faults"` // by the name of the fault
	// Wrapper (in a plan file, the key "command") is a program with arguments that runs the scripts of Faults. For
	// example, ["ssh", "-oBatchMode=yes", "{{.Host}}"] runs them on the node's host. Each word is a template. A script is
	// appended as one argument, "sh -c '...'", which the program must pass to a shell. Empty: the scripts run locally.
	Wrapper []string `yaml:"command"`
}

// Name returns "ssh" if Wrapper is set, else "exec".
func (d *Exec) Name() string {
	if len(d.Wrapper) > 0 {
		return "ssh"
	}
	return "exec"
}

// Can reports whether the fault has a template.
func (d *Exec) Can(fault string) bool { return d.Faults[fault].Do != "" }

// Prepare renders the templates.
func (d *Exec) Prepare(_ context.Context, req FaultRequest) (Injection, error) {
	t := d.Faults[req.Fault]
	do, doErr := d.argv(req, "do", t.Do)
	undo, undoErr := d.argv(req, "undo", t.Undo)
	check, checkErr := d.argv(req, "check", t.Check)
	if err := cmp.Or(doErr, undoErr, checkErr); err != nil {
		return Injection{}, err
	}
	injection := Injection{
		Text:   strings.Join(do, " "),
		Undo:   Undo{Text: strings.Join(undo, " "), Run: undo},
		Inject: func(ctx context.Context) error { _, err := runCommand(ctx, do); return err },
	}
	if t.Check == "" {
		return injection, nil
	}
	injection.Effective = func(ctx context.Context) (bool, string) {
		out, err := runCommand(ctx, check)
		if err != nil {
			return false, "the check command failed: " + err.Error()
		}
		return true, strings.TrimSpace("the check command succeeded " + out)
	}
	return injection, nil
}

// argv renders the template text and returns the command line that runs it. field names the template in errors.
func (d *Exec) argv(req FaultRequest, field, text string) ([]string, error) {
	script, err := render(req.Fault+"."+field, text, req)
	if err != nil {
		return nil, err
	}
	if len(d.Wrapper) == 0 {
		return []string{"sh", "-c", script}, nil
	}
	var argv []string
	for _, word := range d.Wrapper {
		w, err := render("command", word, req)
		if err != nil {
			return nil, err
		}
		argv = append(argv, w)
	}
	return append(argv, "sh -c "+quote(script)), nil
}

// validate renders each template with a made-up node, to find mistakes before the run.
func (d *Exec) validate(vars map[string]string) error {
	n := Node{ID: 1, Store: 1, Host: "127.0.0.1", ClientAddress: "127.0.0.1:1",
		PeerAddress: "127.0.0.1:2", HTTPAddress: "127.0.0.1:3", Vars: vars,
		Locality: map[string]string{"region": "r", "zone": "z", "rack": "k", "host": "h"}}
	if len(d.Faults) == 0 {
		return errors.New("no faults are defined")
	}
	for _, name := range slices.Sorted(maps.Keys(d.Faults)) {
		if _, err := findFault(name); err != nil {
			return err
		}
		if t := d.Faults[name]; t.Do == "" || t.Undo == "" {
			return fmt.Errorf("fault %s: do and undo must both be given", name)
		}
		req := FaultRequest{Fault: name, Node: n}
		if _, err := d.Prepare(context.Background(), req); err != nil {
			return fmt.Errorf("fault %s: %w", name, err)
		}
	}
	return nil
}

// render fills in a template. It refuses node addresses and localities with special characters, because the result goes
// to a shell.
func render(name, text string, req FaultRequest) (string, error) {
	safe := regexp.MustCompile(`^[A-Za-z0-9\[][A-Za-z0-9_.:\[\]%-]*$`)
	for _, n := range append([]Node{req.Node}, req.Peers...) {
		names := []string{n.Host, n.ClientAddress, n.PeerAddress, n.HTTPAddress}
		for _, s := range append(names, slices.Collect(maps.Values(n.Locality))...) {
			if s != "" && !safe.MatchString(s) {
				return "", fmt.Errorf("%v reports the name %q, which is not safe in a shell command", n, s)
			}
		}
	}
	funcs := template.FuncMap{"quote": quote}
	t, err := template.New(name).Option("missingkey=error").Funcs(funcs).Parse(text)
	if err != nil {
		return "", err
	}
	var out strings.Builder
	err = t.Execute(&out, struct {
		Node
		Peers   []Node
		Fault   string
		Seconds int
	}{req.Node, req.Peers, req.Fault, int(math.Ceil(req.Hold.Seconds()))})
	return out.String(), err
}

// quote quotes s as one word for sh.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
