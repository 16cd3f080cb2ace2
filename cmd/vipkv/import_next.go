package main

import (
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/kv/operate/importer"
	"github.com/vipkv/vipkv/proto/printable"
)

// openingCommands returns the commands that show the result of an import, or "". They contain no secret. credentials is the
// file of --credentials, if any.
func (a *app) openingCommands(e importer.Example, credentials string) string {
	if e.Tenant == "" {
		return ""
	}
	var b strings.Builder
	command := func(format string, args ...any) {
		if line := fmt.Sprintf(format, args...); line == printable.Line(line) { // otherwise it cannot be pasted
			fmt.Fprintf(&b, "  vipkv %s\n", line)
		}
	}
	b.WriteString("\nto look at the result:\n")
	secret := credentials + ":" + e.Tenant
	if credentials == "" {
		admin := a.clusterFlags()
		if strings.HasPrefix(a.credential, "@") {
			admin += " --credential " + shellQuote(a.credential)
		} else if a.credential != "" {
			admin += " --credential ADMIN_CREDENTIAL"
		}
		secret = e.Tenant + ".credential"
		fmt.Fprintf(&b, "  (umask 077; vipkv tenant credential create %s%s >%s)\n", e.Tenant, admin, secret)
	}
	flags := a.clusterFlags() + " --credential " + shellQuote("@"+secret)
	name := shellQuote(e.Conversation)
	if strings.HasPrefix(e.Conversation, "-") {
		name = "-- " + name
	}
	if e.User != "" {
		command("conversation inbox%s --user %s", flags, shellQuote(e.User))
		command("conversation history%s --user %s --text --limit 10 %s", flags, shellQuote(e.User), name)
	} else {
		command("stream list%s", flags)
		command("stream read%s --last 10 %s", flags, name)
	}
	command("console%s", flags)
	if e.User == "" {
		b.WriteString("an inbox shows only conversations with members; for JSON and CSV, import again with --members\n")
	}
	return b.String()
}

// clusterFlags returns the flags with which this command has named its cluster, each after a space.
func (a *app) clusterFlags() (flags string) {
	if a.target.contextFlag != "" {
		flags += " --context " + shellQuote(a.target.contextFlag)
	}
	if len(a.endpoints) > 0 {
		flags += " -e " + shellQuote(strings.Join(a.endpoints, ","))
	}
	if a.plaintext {
		flags += " --plaintext"
	}
	return flags
}
