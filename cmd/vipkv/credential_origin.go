package main

import (
	"fmt"
	"slices"
	"strings"
)

// credentialOrigin says in a hint where the credential of a command came from. It is "" if the command had none.
func (a *app) credentialOrigin() string {
	t := &a.target
	switch file, inFile := strings.CutPrefix(a.credential, "@"); {
	case t.connection.Credential == "":
		return ""
	case inFile:
		return "the credential came from the file " + file
	case a.credential != "":
		return "the credential came from --credential"
	case t.contextFlag == "" && a.env("VIPKV_CREDENTIAL") != "":
		return "the credential came from VIPKV_CREDENTIAL, which overrides the context; " +
			"to use the context, run: unset VIPKV_CREDENTIAL"
	}
	return fmt.Sprintf("this command used context %s and its credential: vipkv context show %[1]s", t.used)
}

// explainTarget adds to the hint of a refused call where its credential came from, and to that of a failed connection
// where its endpoints came from.
func (a *app) explainTarget(err error) error {
	t := &a.target
	code, hint := explain(err)
	hints := []string{hint}
	switch {
	case code != exitDenied && code != exitUnavailable:
		return err
	case t.stale != "":
		return failf(code, fmt.Sprintf("context %s belongs to a demo that is not running; start it: vipkv demo --data %s",
			t.used, shellQuote(t.stale)), "%w", err)
	case t.skipped != "":
		hints = append(hints, fmt.Sprintf("this command used %s, because the credential is not for the cluster of context %s",
			defaultListen, t.skipped))
	case t.used != "" && code == exitUnavailable:
		hints = append(hints, fmt.Sprintf("this command used context %s: vipkv context show %[1]s", t.used))
	}
	if code == exitDenied {
		hints = append(hints, a.credentialOrigin())
	}
	return failf(code, strings.Join(slices.DeleteFunc(hints, func(h string) bool { return h == "" }), "; "), "%w", err)
}

// warnOfEmptyVariable warns if a context stands in for a VIPKV_CREDENTIAL that is set but empty, as it is after a
// script has failed to read a secret.
func (a *app) warnOfEmptyVariable(context string) {
	if a.isSet == nil || !a.isSet("VIPKV_CREDENTIAL") || a.env("VIPKV_CREDENTIAL") != "" {
		return
	}
	text := "VIPKV_CREDENTIAL is set but empty, so this command uses the credential of context " + context
	if a.json {
		_ = (&app{out: a.err}).printJSON(object{"warning": text}) // best effort, like a note
		return
	}
	a.note("vipkv: warning: " + text)
}
