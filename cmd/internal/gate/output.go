package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
)

// output passes a stage's lines on. Of the events of go test -json, it prints a line for each package when that ends,
// with the output of its failed and unfinished tests. Without -json, a slow package holds back all later lines.
type output struct {
	to     io.Writer
	lately atomic.Bool // something was printed

	partial []byte
	events  map[string][]event // by package
	replays []string           // the commands that failed tests have printed after "replay: "
	skipped []string           // the packages that have skipped all their tests
}

type event struct{ Action, Package, Test, Output string }

func (o *output) Write(p []byte) (int, error) {
	o.partial = append(o.partial, p...)
	end := bytes.LastIndexByte(o.partial, '\n') + 1
	for line := range bytes.Lines(o.partial[:end]) {
		var e event
		switch {
		case json.Unmarshal(line, &e) != nil || e.Action == "":
			o.print(string(line))
		case e.Package == "": // the compiler's
			o.print(e.Output)
		case e.Test == "" && (e.Action == "pass" || e.Action == "fail" || e.Action == "skip"):
			o.endPackage(e.Package, e.Action != "fail")
		default:
			o.events[e.Package] = append(o.events[e.Package], e)
		}
	}
	o.partial = o.partial[end:]
	return len(p), nil
}

func (o *output) print(text string) {
	o.lately.Store(true)
	if _, command, ok := strings.Cut(text, " replay: "); ok {
		o.replays = append(o.replays, strings.TrimSpace(command))
	}
	fmt.Fprint(o.to, text)
}

func (o *output) endPackage(name string, ok bool) {
	quiet, seen := map[string]bool{}, map[string]bool{}
	for _, e := range o.events[name] {
		if e.Action == "pass" || e.Action == "skip" {
			quiet[e.Test], seen[e.Action] = true, true
		}
	}
	printed := map[string][]string{} // by test
	for _, e := range o.events[name] {
		if !quiet[e.Test] && !strings.HasPrefix(e.Output, "=== ") && (!ok || strings.HasPrefix(e.Output, "ok ")) {
			if strings.HasPrefix(strings.TrimSpace(e.Output), "--- FAIL") {
				o.repeatMessages(printed[e.Test])
			}
			o.print(e.Output)
			printed[e.Test] = append(printed[e.Test], e.Output)
		}
	}
	if ok && seen["skip"] && !seen["pass"] {
		o.skipped = append(o.skipped, name)
	}
	delete(o.events, name)
}

// The nodes' logs follow a test's errors, and push them out of sight. So after more than screenLines, the first lines of the
// test's last repeatedMessages messages are printed again.
const screenLines, repeatedMessages = 20, 5

var message = regexp.MustCompile(`^ +\w+\.go:\d+: `)

func (o *output) repeatMessages(lines []string) {
	if len(lines) <= screenLines {
		return
	}
	messages := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !message.MatchString(line) || strings.HasSuffix(line, ".log:\n") })
	fmt.Fprint(o.to, "    the test's last messages began with:\n", strings.Join(messages[max(0, len(messages)-repeatedMessages):], ""))
}

// close prints what is left. It fails if a package has passed only by skipping.
func (o *output) close() error {
	o.print(string(o.partial))
	for name := range o.events {
		o.endPackage(name, false)
	}
	if len(o.skipped) > 0 {
		return fmt.Errorf("all tests were skipped in %s: move that package to a stage that runs them", strings.Join(o.skipped, ", "))
	}
	return nil
}
