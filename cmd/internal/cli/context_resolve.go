package cli

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/contexts"
	"github.com/vipkv/vipkv/proto/input"
)

// role says which credential of a context a command needs.
type role int

const (
	roleAdmin role = iota
	RoleTenant
	roleNone // the command takes nothing from a context
)

func roleOf(c *cobra.Command) role {
	if c.CommandPath() == "vipkv debug bundle" {
		return roleAdmin
	}
	namesTenant := c.Flags().Changed("tenant")
	for c.HasParent() && c.Parent().HasParent() {
		c = c.Parent()
	}
	switch c.Name() {
	case "demo", "start", "kubernetes":
		return roleNone
	case "kv", "export", "txn", "stream", "watch", "bench", "debug":
		return RoleTenant
	case "consumer", "conversation": // only an administrator names the tenant
		if !namesTenant {
			return RoleTenant
		}
	}
	return roleAdmin
}

// Target is the cluster that a command talks to. Flags come first, then the environment, then the context.
type Target struct {
	ContextFlag string // --context
	Role        role
	// emptyFlag is true if --endpoints or --credential is given but empty, as from an unset variable in a script. The
	// context must not stand in for the missing value.
	emptyFlag bool

	// The fields below are set by the first call of app.connection.
	Resolved   bool
	connection contexts.Connection
	err        error
	used       string // name of the context that applies, if any
	Demo       string // directory of the demo that this context belongs to, if any
	stale      string // directory of the demo that the context in use belongs to, if the demo is not running
	skipped    string // name of the selected context, if it is for another cluster
}

// AddContexts adds --context to the root command.
func AddContexts(a *App, root *cobra.Command) {
	root.PersistentFlags().StringVar(&a.Target.ContextFlag, "context", "",
		"saved endpoints and credentials to use (env VIPKV_CONTEXT; default: see vipkv context)")
	_ = root.RegisterFlagCompletionFunc("context", a.CompleteContextName) // fails only if the flag does not exist
	root.PersistentPreRunE = func(c *cobra.Command, _ []string) error {
		a.Target.Role = roleOf(c)
		changed := c.Flags().Changed
		a.Target.emptyFlag = (changed("endpoints") && len(input.List(a.Endpoints)) == 0) || (changed("credential") && a.Credential == "")
		if changed("context") && a.Target.ContextFlag == "" { // as from an unset variable
			return Usagef("vipkv context list shows the names", "--context is empty")
		}
		return nil
	}
}

func (a *App) ResolveCredential() (string, error) {
	c, err := a.Connection()
	return c.Credential, err
}

// ResolvePlaintext reports whether clients connect without TLS.
func (a *App) ResolvePlaintext() (bool, error) {
	c, err := a.Connection()
	return c.Plaintext, err
}

func (a *App) ResolveEndpoints() []string {
	c, _ := a.Connection() // ResolveCredential reports the error
	return c.Endpoints
}

// Connection returns the endpoints, the credential and the choice of plaintext. The credential may be empty. The
// endpoints are valid even with an error.
func (a *App) Connection() (contexts.Connection, error) {
	t := &a.Target
	if !t.Resolved {
		t.Resolved = true
		t.connection, t.err = a.resolveConnection()
		if len(t.connection.Endpoints) == 0 {
			t.connection.Endpoints = []string{DefaultListen}
		}
	}
	return t.connection, t.err
}

func (a *App) resolveConnection() (given contexts.Connection, err error) {
	t := &a.Target
	env, force := a.Env, t.ContextFlag != "" && t.Role != roleNone
	if force { // a flag wins over the environment
		env = func(string) string { return "" }
	}
	given = contexts.Connection{Endpoints: input.List(a.Endpoints), Plaintext: a.Plaintext}
	if e := env("VIPKV_ENDPOINTS"); e != "" && len(given.Endpoints) == 0 {
		given.Endpoints = input.List(strings.Split(e, ","))
		t.emptyFlag = t.emptyFlag || len(given.Endpoints) == 0
	}
	plaintext := env("VIPKV_PLAINTEXT")
	if plaintext != "" && !a.Plaintext {
		if given.Plaintext, err = strconv.ParseBool(plaintext); err != nil {
			return given, Usagef("true or false", "VIPKV_PLAINTEXT: invalid value %q", plaintext)
		}
	}
	if t.Role == roleNone {
		return given, nil
	}
	secret := cmp.Or(a.Credential, env("VIPKV_CREDENTIAL"))
	if given.Credential, err = SecretArgument(secret); err != nil {
		return given, err
	}
	if t.emptyFlag || (secret != "" && given.Credential == "") { // an empty file is like an empty flag
		return given, nil
	}
	if !force && len(given.Endpoints) > 0 && given.Credential != "" {
		return given, nil
	}
	completed, err := a.applyContext(given, force)
	if plaintext != "" {
		completed.Plaintext = given.Plaintext
	}
	return completed, err
}

// applyContext completes a connection from the context that is named or selected, if there is one.
func (a *App) applyContext(given contexts.Connection, force bool) (contexts.Connection, error) {
	t := &a.Target
	set, err := contexts.Load(contexts.Path(a.Env))
	if err != nil && given.Credential != "" && a.NamedContext() == "" {
		// A credential alone is a complete command line, which must not depend on the file.
		if !a.JSON {
			a.Note(fmt.Sprintf("vipkv: using %s and no context: %v", DefaultListen, err))
		}
		return given, nil
	}
	if err != nil {
		return given, err
	}
	name := cmp.Or(a.NamedContext(), set.Selected)
	if name == "" {
		return given, nil
	}
	c, err := findContext(set, name, ExitUsage)
	if err != nil {
		return given, err
	}
	completed, applies := c.Complete(given, t.Role == roleAdmin, force)
	if !applies && given.Credential == "" {
		return given, Usagef("give --credential or VIPKV_CREDENTIAL, or add --context "+name+" to send that credential there",
			"no credential: the one in context %s is for %s only", name, strings.Join(c.Endpoints, ","))
	}
	if !applies {
		t.skipped = name
		return given, nil
	}
	if t.used, t.Demo = name, c.Demo; c.Stale() {
		t.stale = c.Demo
	}
	if !force && given.Credential == "" && completed.Credential != "" {
		a.warnOfEmptyVariable(name)
	}
	return completed, nil
}

// NamedContext returns the context that the flag or the environment names, or "".
func (a *App) NamedContext() string { return cmp.Or(a.Target.ContextFlag, a.Env("VIPKV_CONTEXT")) }
