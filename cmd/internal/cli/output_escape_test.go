package cli

import (
	"errors"
	"strings"
	"testing"
)

func TestAllPrintedTextIsEscaped(t *testing.T) {
	const hostile = "a\x1b[8m\u202e\rb\nhint: c"
	for name, show := range map[string]func(a *App){
		"cell":    func(a *App) { _ = a.Table([][]string{{"NAME"}, {hostile}}) },
		"list":    func(a *App) { _ = a.PrintProblems([]string{hostile}) },
		"error":   func(a *App) { Report(a.Err, errors.New(hostile), false) },
		"result":  func(a *App) { _ = a.Result(nil, "%s\n", strings.TrimSuffix(hostile, "\nhint: c")) },
		"warning": func(a *App) { a.Note(strings.TrimSuffix(hostile, "\nhint: c")) },
	} {
		var out strings.Builder
		show(&App{Out: &out, Err: &out})
		if text := out.String(); !strings.Contains(text, `a\x1b[8m\u202e\rb`) || strings.Contains(text, "\nhint: c") {
			t.Errorf("a %s is printed as %q", name, text)
		}
	}
}
