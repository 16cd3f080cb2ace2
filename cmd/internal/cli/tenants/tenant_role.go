package tenants

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func newTenantRole(a *cli.App) *cobra.Command {
	return cli.NewGroup("role", "Set, list and delete the roles that limit a tenant's credentials and JWTs (RBAC)",
		newRoleSet(a), newRoleList(a), newRoleShow(a), newRoleDelete(a))
}

const roleSetHelp = `Creates a role of a tenant, or replaces all its grants. Within 5 seconds the change
holds for all credentials and tokens with this role.

  vipkv tenant role set acme web --allow read:user/ --allow read,append:room/ --deny read:user/secret
  vipkv tenant credential create acme --role web --expires 30d

A grant is ACTIONS:PREFIX. It applies to all keys and streams whose names begin with PREFIX; an
empty PREFIX means all. ACTIONS is "all", or some of these with commas between them:

  read    get and scan keys, read and list streams; conditions and counters need it too
  write   put keys, and change counters
  delete  delete keys; truncate streams, and set how long they keep records
  append  append to streams
  amend   replace and redact records of streams
  watch   watch keys and streams, together with read
  member  use the conversations of the user that a token names (vipkv token sign --user);
          "all" does not include it

Each grant has one prefix. A prefix with a comma, a * or a space at either end is refused, because
it would be taken literally; give such prefixes with --hex.

A role permits what an --allow grants and no --deny names. A scan is refused unless the role may
read all of its span.`

func newRoleSet(a *cli.App) *cobra.Command {
	var allow, deny []string
	var names cli.Codec
	cmd := &cobra.Command{
		Use: "set NAME ROLE --allow ACTIONS:PREFIX... [--deny ACTIONS:PREFIX...]", Args: cli.ArgsBetween(2, 2),
		Short: "Create a role, or replace its grants", Long: roleSetHelp,
		RunE: func(c *cobra.Command, args []string) (err error) {
			if len(allow) == 0 {
				return cli.Usagef("--allow all: allows everything that no --deny names",
					"--allow is missing: a role permits only what it allows")
			}
			role := &vipkvpb.Role{Name: args[1]}
			if role.Allow, err = parseGrants("--allow", allow, names); err != nil {
				return err
			}
			if role.Deny, err = parseGrants("--deny", deny, names); err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			revived, err := credentialsOfDeletedRole(c.Context(), cl.Admin(), args[0], role.Name)
			if err != nil {
				return err
			}
			if err := cl.Admin().SetRole(c.Context(), args[0], role); err != nil {
				return err
			}
			for _, id := range revived {
				a.Note(fmt.Sprintf("warning: credential %s of a deleted role with this name works again, with the new grants; "+
					"to end it: vipkv tenant credential revoke %s %s", id, args[0], id))
			}
			return a.Result(roleJSON(role), "role %s of tenant %s is set; nodes apply it within 5 seconds\n",
				role.Name, args[0])
		},
	}
	cmd.Flags().StringArrayVar(&allow, "allow", nil, "grant `ACTIONS:PREFIX`; repeat the flag for more grants")
	cmd.Flags().StringArrayVar(&deny, "deny", nil, "refuse `ACTIONS:PREFIX` even if it is allowed; repeatable")
	cmd.Flags().BoolVar(&names.Hex, "hex", false, "the prefixes are hexadecimal")
	return cmd
}

// credentialsOfDeletedRole returns the ids of the credentials that name a role, if the tenant does not have that role.
func credentialsOfDeletedRole(ctx context.Context, admin *client.Admin, tenant, role string) (ids []string, err error) {
	if _, err := admin.GetRole(ctx, tenant, role); status.Code(err) != codes.NotFound {
		return nil, err
	}
	credentials, err := admin.ListCredentials(ctx, client.Owner{Tenant: tenant})
	for _, c := range credentials {
		if c.Role == role {
			ids = append(ids, c.Id)
		}
	}
	return ids, err
}

// parseGrants parses the values of a flag. Each has the form ACTIONS:PREFIX, and yields one grant for each action.
func parseGrants(flag string, values []string, names cli.Codec) (grants []*vipkvpb.Grant, err error) {
	const hint = "a grant is ACTIONS:PREFIX, such as read,write:user/ or read: for all keys and streams; " +
		"the actions are read, write, delete, append, amend, watch, member and all, which does not include member"
	for _, value := range values {
		actions, text, ok := strings.Cut(value, ":")
		if !ok {
			return nil, cli.Usagef(hint, "%s %q has no colon", flag, value)
		}
		// A deny that was meant as a list or a pattern would silently deny nothing.
		if doubt := input.PrefixDoubt(text); doubt != "" {
			return nil, cli.Usagef(fmt.Sprintf("give one plain prefix, and repeat %s for each further one; "+
				"if names do begin with these characters, give the prefixes with --hex: this one is %x", flag, text),
				"%s %q: %s", flag, value, doubt)
		}
		prefix, err := names.Decode("prefix", text)
		if err != nil {
			return nil, err
		}
		for name := range strings.SplitSeq(actions, ",") {
			named := slices.DeleteFunc(authz.Actions(), func(action vipkvpb.Action) bool {
				return name != "all" && name != authz.ActionName(action)
			})
			if name == authz.ActionName(vipkvpb.Action_ACTION_MEMBER) {
				named = append(named, vipkvpb.Action_ACTION_MEMBER)
			}
			if len(named) == 0 {
				return nil, cli.Usagef(hint, "%s %q: unknown action %q", flag, value, name)
			}
			for _, action := range named {
				grants = append(grants, &vipkvpb.Grant{Action: action, Prefix: prefix})
			}
		}
	}
	return grants, nil
}

func newRoleList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list NAME", Short: "List a tenant's roles with their grants", Args: cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			roles, err := cl.Admin().ListRoles(c.Context(), args[0])
			if err != nil {
				return err
			}
			list := make([]cli.Object, len(roles))
			for i, role := range roles {
				list[i] = roleJSON(role)
			}
			return a.ResultTable(cli.Object{"roles": list}, roleRows(roles...))
		}),
	}
}

func newRoleShow(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME ROLE", Short: "Show the grants of a role", Args: cli.ArgsBetween(2, 2),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			role, err := cl.Admin().GetRole(c.Context(), args[0], args[1])
			if err != nil {
				return err
			}
			return a.ResultTable(roleJSON(role), roleRows(role))
		}),
	}
}

const roleDeleteHelp = `Deletes a role. Within 5 seconds, its credentials and tokens permit nothing. They
work again if a role with this name is set later; to end a credential for good, revoke it.`

func newRoleDelete(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME ROLE", Short: "Delete a role", Long: roleDeleteHelp, Args: cli.ArgsBetween(2, 2),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			n, err := cl.Admin().DeleteRole(c.Context(), args[0], args[1])
			if err != nil {
				return err
			}
			document := cli.Object{"deleted": args[1], "credentials": n}
			if n == 0 {
				return a.Result(document, "role %s is deleted\n", args[1])
			}
			return a.Result(document, "role %s is deleted; its credentials (%d) permit nothing until it is set again\n",
				args[1], n)
		}),
	}
}

func roleJSON(role *vipkvpb.Role) cli.Object {
	grantsJSON := func(grants []*vipkvpb.Grant) []cli.Object {
		list := make([]cli.Object, len(grants))
		for i, g := range grants {
			list[i] = cli.Object{"action": authz.ActionName(g.Action)}.Bytes("prefix", g.Prefix)
		}
		return list
	}
	return cli.Object{"name": role.Name, "allow": grantsJSON(role.Allow), "deny": grantsJSON(role.Deny)}
}

// roleRows returns a table with a row for each grant. Consecutive grants with the same prefix share a row.
func roleRows(roles ...*vipkvpb.Role) [][]string {
	rows := [][]string{{"ROLE", "EFFECT", "ACTIONS", "PREFIX"}}
	for _, role := range roles {
		add := func(effect string, grants []*vipkvpb.Grant) {
			for i, g := range grants {
				if i > 0 && slices.Equal(g.Prefix, grants[i-1].Prefix) {
					rows[len(rows)-1][2] += "," + authz.ActionName(g.Action)
					continue
				}
				rows = append(rows, []string{role.Name, effect, authz.ActionName(g.Action), cli.Quote(g.Prefix)})
			}
		}
		add("allow", role.Allow)
		add("deny", role.Deny)
		if len(role.Allow)+len(role.Deny) == 0 {
			rows = append(rows, []string{role.Name, "-", "-", "-"})
		}
	}
	return rows
}
