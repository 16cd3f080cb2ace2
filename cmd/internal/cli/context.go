package cli

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/contexts"
	"github.com/vipkv/vipkv/proto/credential"
)

const contextHelp = `A context saves the endpoints of a cluster, a tenant's credential and an admin
credential under a name. Commands use the selected context, and take the credential that they need.

  vipkv context set prod -e node1:7400,node2:7400 --credential @app.key --admin-credential @admin.key
  vipkv context use prod
  vipkv status --context staging

Flags and environment variables win over the selected context. Its credentials go only to its own
endpoints, and its endpoints get only credentials of its own cluster. --context NAME lifts these two
rules, and ignores VIPKV_ENDPOINTS, VIPKV_CREDENTIAL and VIPKV_PLAINTEXT.

The file is $VIPKV_CONTEXT_FILE, or vipkv/contexts.json in $XDG_CONFIG_HOME or ~/.config. Only its
owner can read it.`

const contextSetHelp = `Saves the values of --endpoints, --credential, --admin-credential and --plaintext
in a context. The context's other values stay. An empty value removes a credential. With @FILE, the
file's content is saved. If no context is selected, this one becomes selected.`

func NewContext(a *App) *cobra.Command {
	c := NewGroup("context", "Save endpoints and credentials under a name",
		newContextList(a), newContextShow(a), newContextSet(a), newContextUse(a), newContextDelete(a))
	c.Long = contextHelp
	return c
}

func newContextList(a *App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the contexts; * marks the selected one", Args: ArgsBetween(0, 0),
		RunE: func(*cobra.Command, []string) error {
			set, err := contexts.Load(contexts.Path(a.Env))
			if err != nil {
				return err
			}
			if len(set.Contexts) == 0 && !a.JSON {
				a.Note("no contexts: vipkv context set and vipkv demo create them")
				return nil
			}
			list, rows := []Object{}, [][]string{{"", "NAME", "ENDPOINTS", "CREDENTIALS"}}
			for _, name := range slices.Sorted(maps.Keys(set.Contexts)) {
				c, mark := set.Contexts[name], ""
				if name == set.Selected {
					mark = "*"
				}
				var kinds []string
				if c.Credential != "" {
					kinds = append(kinds, "tenant")
				}
				if c.AdminCredential != "" {
					kinds = append(kinds, "admin")
				}
				list = append(list, contextObject(set, name, withoutSecrets(c)))
				rows = append(rows,
					[]string{mark, name, strings.Join(c.Endpoints, ","), cmp.Or(strings.Join(kinds, ", "), "none")})
			}
			return a.ResultTable(Object{"contexts": list}, rows)
		},
	}
}

func newContextShow(a *App) *cobra.Command {
	var secrets bool
	cmd := &cobra.Command{
		Use: "show [NAME]", Short: "Show a context (default: the selected one)", Args: ArgsBetween(0, 1),
		ValidArgsFunction: a.CompleteContextName,
		RunE: func(_ *cobra.Command, args []string) error {
			file := contexts.Path(a.Env)
			set, err := contexts.Load(file)
			if err != nil {
				return err
			}
			name := cmp.Or(append(args, a.NamedContext(), set.Selected)...)
			if name == "" {
				return Failf(ExitNotFound, "vipkv context list shows the names", "no context is selected")
			}
			c, err := findContext(set, name, ExitNotFound)
			if err != nil {
				return err
			}
			if !secrets {
				c = withoutSecrets(c)
			}
			rows := [][]string{
				{"name", name}, {"selected", strconv.FormatBool(name == set.Selected)},
				{"endpoints", strings.Join(c.Endpoints, ",")},
				{"credential", cmp.Or(c.Credential, "none")}, {"admin credential", cmp.Or(c.AdminCredential, "none")},
				{"plaintext", strconv.FormatBool(c.Plaintext)}, {"file", Quote([]byte(file))},
			}
			if c.Demo != "" {
				rows = append(rows, []string{"demo", Quote([]byte(c.Demo))})
			}
			document := contextObject(set, name, c)
			document["file"] = file
			return a.ResultTable(document, rows)
		},
	}
	cmd.Flags().BoolVar(&secrets, "secrets", false, "print the whole credentials")
	return cmd
}

func newContextSet(a *App) *cobra.Command {
	var admin string
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Create or change a context", Long: contextSetHelp, Args: ArgsBetween(1, 1),
		ValidArgsFunction: a.CompleteContextName,
		RunE: func(cmd *cobra.Command, args []string) error {
			name, changed := args[0], cmd.Flags().Changed
			if err := contexts.CheckName(name); err != nil {
				return Usagef("", "%w", err)
			}
			if !slices.ContainsFunc([]string{"endpoints", "credential", "admin-credential", "plaintext"}, changed) {
				return Usagef("give --endpoints, --credential, --admin-credential or --plaintext", "nothing to set")
			}
			tenantText, err := credentialToSave(a.Credential)
			if err != nil {
				return err
			}
			adminText, err := credentialToSave(admin)
			if err != nil {
				return err
			}
			var document Object
			text := "saved context " + name + "; select it: vipkv context use " + name
			err = contexts.Update(contexts.Path(a.Env), func(set *contexts.Set) error {
				c := set.Contexts[name]
				c.Demo = "" // a demo must not overwrite the user's values
				if changed("endpoints") {
					c.Endpoints = nil
					for _, e := range a.Endpoints {
						c.Endpoints = append(c.Endpoints, strings.TrimSpace(e))
					}
				}
				if changed("credential") {
					c.Credential = tenantText
				}
				if changed("admin-credential") {
					c.AdminCredential = adminText
				}
				if changed("plaintext") {
					c.Plaintext = a.Plaintext
				}
				if err := c.Validate(); err != nil {
					return Usagef("vipkv context set "+name+" --endpoints HOST:PORT,... --credential @FILE", "%w", err)
				}
				set.Contexts[name] = c
				if set.Selected = cmp.Or(set.Selected, name); set.Selected == name {
					text = "saved context " + name + ", which is selected"
				}
				document = contextObject(set, name, withoutSecrets(c))
				return nil
			})
			if err != nil {
				return err
			}
			return a.Result(document, "%s\n", text)
		},
	}
	cmd.Flags().StringVar(&admin, "admin-credential", "", "credential of an administrator, or @FILE that contains it")
	return cmd
}

// credentialToSave resolves a credential or @FILE. Only an empty argument removes a credential; an empty file does not.
func credentialToSave(arg string) (string, error) {
	text, err := SecretArgument(arg)
	if err == nil && text == "" && arg != "" {
		return "", Usagef("", "%s contains no credential", strings.TrimPrefix(arg, "@"))
	}
	return text, err
}

func newContextUse(a *App) *cobra.Command {
	var none bool
	cmd := &cobra.Command{
		Use: "use NAME|--none", Short: "Select a context for all later commands", Args: ArgsBetween(0, 1),
		ValidArgsFunction: a.CompleteContextName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if none == (len(args) == 1) {
				return Usagef("usage: "+cmd.UseLine(), "give either a name or --none")
			}
			name := cmp.Or(args...)
			err := contexts.Update(contexts.Path(a.Env), func(set *contexts.Set) (err error) {
				if set.Selected = name; !none {
					_, err = findContext(set, name, ExitNotFound)
				}
				return err
			})
			if err != nil {
				return err
			}
			if none {
				return a.Result(Object{"selected": ""}, "no context is selected\n")
			}
			if over := a.OverridingVariables(); over != "" && !a.JSON {
				a.Note("the environment wins over the selected context; run: unset " + over)
			}
			return a.Result(Object{"selected": name}, "selected context %s\n", name)
		},
	}
	cmd.Flags().BoolVar(&none, "none", false, "select no context")
	return cmd
}

func newContextDelete(a *App) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete a context; its credentials stay valid", Args: ArgsBetween(1, 1),
		ValidArgsFunction: a.CompleteContextName,
		RunE: func(_ *cobra.Command, args []string) error {
			name := args[0]
			err := contexts.Update(contexts.Path(a.Env), func(set *contexts.Set) error {
				_, err := findContext(set, name, ExitNotFound)
				delete(set.Contexts, name)
				if set.Selected == name {
					set.Selected = ""
				}
				return err
			})
			if err != nil {
				return err
			}
			return a.Result(Object{"deleted": name}, "deleted context %s\n", name)
		},
	}
}

// findContext returns the context with the given name, or an error with the given exit code.
func findContext(set *contexts.Set, name string, code int) (contexts.Context, error) {
	c, ok := set.Contexts[name]
	if !ok {
		return c, Failf(code, "vipkv context list shows the names", "there is no context %q", credential.Hide(name))
	}
	return c, nil
}

// OverridingVariables returns the names of the variables that are set and win over the selected context.
func (a *App) OverridingVariables() string {
	names := []string{"VIPKV_CONTEXT", "VIPKV_ENDPOINTS", "VIPKV_CREDENTIAL", "VIPKV_PLAINTEXT"}
	return strings.Join(slices.DeleteFunc(names, func(name string) bool { return a.Env(name) == "" }), " ")
}

func withoutSecrets(c contexts.Context) contexts.Context {
	for _, text := range []*string{&c.Credential, &c.AdminCredential} {
		if parts, err := credential.Parse(*text); err == nil {
			*text = parts.String()
		}
	}
	return c
}

func contextObject(set *contexts.Set, name string, c contexts.Context) Object {
	return Object{
		"name": name, "selected": name == set.Selected, "endpoints": c.Endpoints, "credential": c.Credential,
		"admin_credential": c.AdminCredential, "plaintext": c.Plaintext, "demo": c.Demo,
	}
}

func (a *App) CompleteContextName(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	set, err := contexts.Load(contexts.Path(a.Env))
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return slices.Sorted(maps.Keys(set.Contexts)), cobra.ShellCompDirectiveNoFileComp
}
