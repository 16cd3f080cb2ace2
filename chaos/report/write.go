package report

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/vipkv/vipkv/chaos/history"
)

// Write writes all files of a report into dir, which it creates. It writes the page last: in a new directory, the
// other files are complete once the page exists.
func Write(dir string, r *Run) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	for _, f := range []struct {
		name  string
		write func(io.Writer, *Run) error
	}{
		{"history.ndjson", func(w io.Writer, r *Run) error { return history.WriteAll(w, r.Ops) }},
		{"faults.ndjson", func(w io.Writer, r *Run) error { return history.WriteFaults(w, r.Faults) }},
		{"report.json", JSON},
		{"junit.xml", JUnit},
		{"index.html", HTML},
	} {
		if err := writeFile(filepath.Join(dir, f.name), r, f.write); err != nil {
			return fmt.Errorf("write the report: %s: %w", f.name, err)
		}
	}
	return nil
}

func writeFile(path string, r *Run, write func(io.Writer, *Run) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	return cmp.Or(write(w, r), w.Flush(), f.Close())
}

// JSON writes the outcome, counts and measurements of a run, followed by the fields of r except Ops and Group.
func JSON(w io.Writer, r *Run) error {
	outcome, reasons := r.Conclude()
	s := summarize(r)
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(struct {
		Outcome      Outcome        `json:"outcome"`
		Reasons      []string       `json:"reasons,omitempty"`
		Counts       history.Counts `json:"operations"`
		Latency      quantiles      `json:"latency"`
		Availability []groupStats   `json:"availability,omitempty"`
		*Run
	}{outcome, reasons, s.counts, s.latency, s.groups, r})
}
