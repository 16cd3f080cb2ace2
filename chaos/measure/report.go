package measure

import (
	"debug/buildinfo"
	"fmt"
	"strings"
)

// Report is the file NAME.json, from which `bench -publish` writes the block NAME of the performance page.
type Report struct {
	Commit string `json:"commit"`          // see CommitOf
	Text   string `json:"text"`            // Markdown
	Chart  string `json:"chart,omitempty"` // becomes NAME.svg
}

// CommitOf returns the commit from which a program was built. It is empty if it is unknown, or if files were changed.
func CommitOf(binary string) (commit string) {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return ""
	}
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = fmt.Sprintf("%.8s", s.Value)
		case s.Key == "vcs.modified" && s.Value == "true":
			return ""
		}
	}
	return commit
}

// Table is a table in Markdown. Its first row is the head.
type Table [][]string

// Addf adds a row, whose cells are separated by " | ".
func (t *Table) Addf(format string, args ...any) {
	*t = append(*t, strings.Split(fmt.Sprintf(format, args...), " | "))
}

func (t Table) String() string {
	var b strings.Builder
	for i, row := range t {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(row, " | "))
		if i == 0 {
			fmt.Fprintf(&b, "%s|\n", strings.Repeat("|---", len(row)))
		}
	}
	return b.String()
}
