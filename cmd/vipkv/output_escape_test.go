package main

import (
	"errors"
	"strings"
	"testing"
)

func TestAllPrintedTextIsEscaped(t *testing.T) {
	const hostile = "a\x1b[8m\u202e\rb\nhint: c"
	for name, show := range map[string]func(a *app){
		"cell":    func(a *app) { _ = a.table([][]string{{"NAME"}, {hostile}}) },
		"list":    func(a *app) { _ = a.printProblems([]string{hostile}) },
		"error":   func(a *app) { report(a.err, errors.New(hostile), false) },
		"result":  func(a *app) { _ = a.result(nil, "%s\n", strings.TrimSuffix(hostile, "\nhint: c")) },
		"warning": func(a *app) { a.note(strings.TrimSuffix(hostile, "\nhint: c")) },
	} {
		var out strings.Builder
		show(&app{out: &out, err: &out})
		if text := out.String(); !strings.Contains(text, `a\x1b[8m\u202e\rb`) || strings.Contains(text, "\nhint: c") {
			t.Errorf("a %s is printed as %q", name, text)
		}
	}
}
