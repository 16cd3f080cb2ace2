package cli

import (
	"fmt"
	"slices"
	"strings"
)

// credentialOrigin says in a hint where the credential of a command came from. It is "" if the command had none.
func (a *App) credentialOrigin() string {
	t := &a.Target
	switch file, inFile := strings.CutPrefix(a.Credential, "@"); {
	case t.connection.Credential == "":
		return ""
	case inFile:
		return "the credential came from the file " + file
	case a.Credential != "":
		return "the credential came from --credential"
	case t.ContextFlag == "" && a.Env("VIPKV_CREDENTIAL") != "":
		return "the credential came from VIPKV_CREDENTIAL, which overrides the context; " +
			"to use the context, run: unset VIPKV_CREDENTIAL"
	}
	return fmt.Sprintf("this command used context %s and its credential: vipkv context show %[1]s", t.used)
}

// ExplainTarget adds to the hint of a refused call where its credential came from, and to that of a failed connection
// where its endpoints came from.
func (a *App) ExplainTarget(err error) error {
	t := &a.Target
	code, hint := Explain(err)
	hints := []string{hint}
	switch {
	case code != ExitDenied && code != ExitUnavailable:
		return err
	case t.stale != "":
		return Failf(code, fmt.Sprintf("context %s belongs to a demo that is not running; start it: vipkv demo --data %s",
			t.used, ShellQuote(t.stale)), "%w", err)
	case t.skipped != "":
		hints = append(hints, fmt.Sprintf("this command used %s, because the credential is not for the cluster of context %s",
			DefaultListen, t.skipped))
	case t.used != "" && code == ExitUnavailable:
		hints = append(hints, fmt.Sprintf("this command used context %s: vipkv context show %[1]s", t.used))
	}
	if code == ExitDenied {
		hints = append(hints, a.credentialOrigin())
	}
	return Failf(code, strings.Join(slices.DeleteFunc(hints, func(h string) bool { return h == "" }), "; "), "%w", err)
}

// warnOfEmptyVariable warns if a context stands in for a VIPKV_CREDENTIAL that is set but empty, as it is after a
// script has failed to read a secret.
func (a *App) warnOfEmptyVariable(context string) {
	if a.IsSet == nil || !a.IsSet("VIPKV_CREDENTIAL") || a.Env("VIPKV_CREDENTIAL") != "" {
		return
	}
	text := "VIPKV_CREDENTIAL is set but empty, so this command uses the credential of context " + context
	if a.JSON {
		_ = (&App{Out: a.Err}).PrintJSON(Object{"warning": text}) // best effort, like a note
		return
	}
	a.Note("vipkv: warning: " + text)
}
