package tenants

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// NewCredentials makes the group of commands that manage credentials. If admin is true, they manage admin credentials;
// otherwise they manage those of the tenant named by their first argument.
func NewCredentials(a *cli.App, admin bool) *cobra.Command {
	c := credentialCommands{App: a, admin: admin, nameArg: "NAME "}
	short := "Create, list and revoke a tenant's credentials"
	if admin {
		c.nameArg, short = "", "Create, list and revoke admin credentials"
	}
	return cli.NewGroup("credential", short, c.create(), c.list(), c.revoke())
}

// credentialCommands builds the subcommands create, list and revoke.
type credentialCommands struct {
	*cli.App
	admin   bool   // true: admin credentials; false: those of a tenant
	nameArg string // placeholder for the tenant in usage lines; empty for admin credentials
}

// args returns a validator that requires n arguments, plus the tenant's name unless c.admin is set.
func (c credentialCommands) args(n int) cobra.PositionalArgs {
	if !c.admin {
		n++
	}
	return cli.ArgsBetween(n, n)
}

// owner returns the owner of the credentials and the remaining arguments.
func (c credentialCommands) owner(args []string) (owner client.Owner, rest []string, err error) {
	if c.admin {
		return client.Owner{Admin: true}, args, nil
	}
	if args[0] == "" {
		return owner, nil, cli.Usagef("vipkv tenant list shows the names",
			"the name of the tenant is empty")
	}
	return client.Owner{Tenant: args[0]}, args[1:], nil
}

func (c credentialCommands) create() *cobra.Command {
	var label string
	var limits credentialLimits
	cmd := &cobra.Command{
		Use: "create " + c.nameArg + "[--role ROLE] [--expires DURATION] [--label TEXT]", Args: c.args(0),
		Short: "Create a credential, and print it",
		RunE: func(cmd *cobra.Command, args []string) error {
			owner, _, err := c.owner(args)
			if err != nil {
				return err
			}
			if err := limits.check(cmd); err != nil {
				return err
			}
			cl, err := c.Open(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			created, err := limits.create(cmd.Context(), cl.Admin(), owner, label)
			if err != nil {
				return err
			}
			if c.JSON {
				o := credentialJSON(created.Info)
				o["credential"] = created.Credential
				return c.PrintJSON(o)
			}
			return c.Printf("%s\n", created.Credential)
		},
	}
	cmd.Flags().StringVar(&label, "label", "", "the purpose of the credential, shown by list")
	limits.addFlags(cmd, c.admin)
	return cmd
}

func (c credentialCommands) list() *cobra.Command {
	return &cobra.Command{
		Use: "list " + c.nameArg, Short: "List credentials, without their secrets", Args: c.args(0),
		RunE: func(cmd *cobra.Command, args []string) error {
			owner, _, err := c.owner(args)
			if err != nil {
				return err
			}
			cl, err := c.Open(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			list, err := cl.Admin().ListCredentials(cmd.Context(), owner)
			if err != nil {
				return err
			}
			return c.print(list)
		},
	}
}

const credentialRevokeHelp = `Revokes a credential permanently. Nodes refuse it within 5
seconds. A node that is cut off from the others refuses it within 30 seconds.

ID is shown by the command "credential list". The id is also the part of the credential between
its first two underscores, and is not a secret. You can give the whole credential instead: only
its id is sent to the cluster.

An admin credential cannot revoke itself. Create a second admin credential, and use it to revoke
the first.`

func (c credentialCommands) revoke() *cobra.Command {
	return &cobra.Command{
		Use: "revoke " + c.nameArg + "ID", Short: "Revoke a credential permanently",
		Long: credentialRevokeHelp, Args: c.args(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			owner, rest, err := c.owner(args)
			if err != nil {
				return err
			}
			id, ok := credential.KeyIDOf(rest[0])
			if !ok {
				return cli.Usagef("\"credential list\" shows the ids",
					"ID must be a credential's id, of 12 characters, or the whole credential: check for typing errors")
			}
			cl, err := c.Open(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if err := cl.Admin().RevokeCredential(cmd.Context(), owner, id); err != nil {
				return err
			}
			return c.Result(cli.Object{"revoked": id},
				"credential %s is revoked; nodes refuse it within 5 seconds\n", id)
		},
	}
}

func credentialJSON(c *vipkvpb.Credential) cli.Object {
	return addLimitsJSON(cli.Object{"id": c.Id, "label": c.Label, "created_ms": c.CreatedMs}, c)
}

func (c credentialCommands) print(list []*vipkvpb.Credential) error {
	if c.JSON {
		out := make([]cli.Object, len(list))
		for i, cred := range list {
			out[i] = credentialJSON(cred)
		}
		return c.PrintJSON(cli.Object{"credentials": out})
	}
	rows := [][]string{{"ID", "CREATED", "LABEL"}}
	for _, cred := range list {
		created := input.FormatTime(time.UnixMilli(cred.CreatedMs))
		rows = append(rows, []string{cred.Id, created, cred.Label})
	}
	return c.Table(addLimitsColumns(rows, list))
}
