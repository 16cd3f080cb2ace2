// Package doctor looks for faults of a cluster, and of a node's machine, and gives a remedy for each. It changes
// nothing, except that it writes and removes a small file to time the disk.
package doctor

import (
	"fmt"
	"slices"
)

// Finding is a fault.
type Finding struct {
	Check  string `json:"check"`
	Text   string `json:"text"`
	Remedy string `json:"remedy"`
}

// Report collects the results of checks.
type Report struct {
	// Checked has the names of the checks that have run, in order.
	Checked  []string  `json:"checked"`
	Findings []Finding `json:"findings"`
	// Notes name what was not checked, and what needs attention without being a fault.
	Notes []string `json:"notes"`
}

// NewReport returns a report whose lists are empty, also in JSON.
func NewReport() *Report {
	return &Report{Checked: []string{}, Findings: []Finding{}, Notes: []string{}}
}

// found adds a finding to the check that is running.
type found func(remedy, format string, args ...any)

// check begins a check.
func (r *Report) check(name string) found {
	if !slices.Contains(r.Checked, name) {
		r.Checked = append(r.Checked, name)
	}
	return func(remedy, format string, args ...any) {
		r.Findings = append(r.Findings, Finding{name, fmt.Sprintf(format, args...), remedy})
	}
}

// Note adds a note.
func (r *Report) Note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

// Ignore turns the findings of a check into notes.
func (r *Report) Ignore(check string) {
	if !slices.Contains(r.Checked, check) {
		r.Note("no check named %q has run, so it was not ignored", check)
	}
	r.Findings = slices.DeleteFunc(r.Findings, func(f Finding) bool {
		if f.Check == check {
			r.Note("ignored: %s: %s", check, f.Text)
		}
		return f.Check == check
	})
}
