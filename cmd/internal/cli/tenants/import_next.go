package tenants

import (
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/importer"
	"github.com/vipkv/vipkv/proto/printable"
)

// openingCommands returns the commands that show the result of an import, or "". They contain no secret. credentials is the
// file of --credentials, if any.
func openingCommands(a *cli.App, e importer.Example, credentials string) string {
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
		admin := clusterFlags(a)
		if strings.HasPrefix(a.Credential, "@") {
			admin += " --credential " + cli.ShellQuote(a.Credential)
		} else if a.Credential != "" {
			admin += " --credential ADMIN_CREDENTIAL"
		}
		secret = e.Tenant + ".credential"
		fmt.Fprintf(&b, "  (umask 077; vipkv tenant credential create %s%s >%s)\n", e.Tenant, admin, secret)
	}
	flags := clusterFlags(a) + " --credential " + cli.ShellQuote("@"+secret)
	name := cli.ShellQuote(e.Conversation)
	if strings.HasPrefix(e.Conversation, "-") {
		name = "-- " + name
	}
	if e.User != "" {
		command("conversation inbox%s --user %s", flags, cli.ShellQuote(e.User))
		command("conversation history%s --user %s --text --limit 10 %s", flags, cli.ShellQuote(e.User), name)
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
func clusterFlags(a *cli.App) (flags string) {
	if a.Target.ContextFlag != "" {
		flags += " --context " + cli.ShellQuote(a.Target.ContextFlag)
	}
	if len(a.Endpoints) > 0 {
		flags += " -e " + cli.ShellQuote(strings.Join(a.Endpoints, ","))
	}
	if a.Plaintext {
		flags += " --plaintext"
	}
	return flags
}
