package main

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
	roleTenant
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
		return roleTenant
	case "consumer", "conversation": // only an administrator names the tenant
		if !namesTenant {
			return roleTenant
		}
	}
	return roleAdmin
}

// target is the cluster that a command talks to. Flags come first, then the environment, then the context.
type target struct {
	contextFlag string // --context
	role        role
	// emptyFlag is true if --endpoints or --credential is given but empty, as from an unset variable in a script. The
	// context must not stand in for the missing value.
	emptyFlag bool

	// The fields below are set by the first call of app.connection.
	resolved   bool
	connection contexts.Connection
	err        error
	used       string // name of the context that applies, if any
	demo       string // directory of the demo that this context belongs to, if any
	stale      string // directory of the demo that the context in use belongs to, if the demo is not running
	skipped    string // name of the selected context, if it is for another cluster
}

// addContexts adds --context to the root command.
func addContexts(a *app, root *cobra.Command) {
	root.PersistentFlags().StringVar(&a.target.contextFlag, "context", "",
		"saved endpoints and credentials to use (env VIPKV_CONTEXT; default: see vipkv context)")
	_ = root.RegisterFlagCompletionFunc("context", a.completeContextName) // fails only if the flag does not exist
	root.PersistentPreRunE = func(c *cobra.Command, _ []string) error {
		a.target.role = roleOf(c)
		changed := c.Flags().Changed
		a.target.emptyFlag = (changed("endpoints") && len(input.List(a.endpoints)) == 0) || (changed("credential") && a.credential == "")
		if changed("context") && a.target.contextFlag == "" { // as from an unset variable
			return usagef("vipkv context list shows the names", "--context is empty")
		}
		return nil
	}
}

func (a *app) resolveCredential() (string, error) {
	c, err := a.connection()
	return c.Credential, err
}

// resolvePlaintext reports whether clients connect without TLS.
func (a *app) resolvePlaintext() (bool, error) {
	c, err := a.connection()
	return c.Plaintext, err
}

func (a *app) resolveEndpoints() []string {
	c, _ := a.connection() // resolveCredential reports the error
	return c.Endpoints
}

// connection returns the endpoints, the credential and the choice of plaintext. The credential may be empty. The
// endpoints are valid even with an error.
func (a *app) connection() (contexts.Connection, error) {
	t := &a.target
	if !t.resolved {
		t.resolved = true
		t.connection, t.err = a.resolveConnection()
		if len(t.connection.Endpoints) == 0 {
			t.connection.Endpoints = []string{defaultListen}
		}
	}
	return t.connection, t.err
}

func (a *app) resolveConnection() (given contexts.Connection, err error) {
	t := &a.target
	env, force := a.env, t.contextFlag != "" && t.role != roleNone
	if force { // a flag wins over the environment
		env = func(string) string { return "" }
	}
	given = contexts.Connection{Endpoints: input.List(a.endpoints), Plaintext: a.plaintext}
	if e := env("VIPKV_ENDPOINTS"); e != "" && len(given.Endpoints) == 0 {
		given.Endpoints = input.List(strings.Split(e, ","))
		t.emptyFlag = t.emptyFlag || len(given.Endpoints) == 0
	}
	plaintext := env("VIPKV_PLAINTEXT")
	if plaintext != "" && !a.plaintext {
		if given.Plaintext, err = strconv.ParseBool(plaintext); err != nil {
			return given, usagef("true or false", "VIPKV_PLAINTEXT: invalid value %q", plaintext)
		}
	}
	if t.role == roleNone {
		return given, nil
	}
	secret := cmp.Or(a.credential, env("VIPKV_CREDENTIAL"))
	if given.Credential, err = secretArgument(secret); err != nil {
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
func (a *app) applyContext(given contexts.Connection, force bool) (contexts.Connection, error) {
	t := &a.target
	set, err := contexts.Load(contexts.Path(a.env))
	if err != nil && given.Credential != "" && a.namedContext() == "" {
		// A credential alone is a complete command line, which must not depend on the file.
		if !a.json {
			a.note(fmt.Sprintf("vipkv: using %s and no context: %v", defaultListen, err))
		}
		return given, nil
	}
	if err != nil {
		return given, err
	}
	name := cmp.Or(a.namedContext(), set.Selected)
	if name == "" {
		return given, nil
	}
	c, err := findContext(set, name, exitUsage)
	if err != nil {
		return given, err
	}
	completed, applies := c.Complete(given, t.role == roleAdmin, force)
	if !applies && given.Credential == "" {
		return given, usagef("give --credential or VIPKV_CREDENTIAL, or add --context "+name+" to send that credential there",
			"no credential: the one in context %s is for %s only", name, strings.Join(c.Endpoints, ","))
	}
	if !applies {
		t.skipped = name
		return given, nil
	}
	if t.used, t.demo = name, c.Demo; c.Stale() {
		t.stale = c.Demo
	}
	if !force && given.Credential == "" && completed.Credential != "" {
		a.warnOfEmptyVariable(name)
	}
	return completed, nil
}

// namedContext returns the context that the flag or the environment names, or "".
func (a *app) namedContext() string { return cmp.Or(a.target.contextFlag, a.env("VIPKV_CONTEXT")) }
