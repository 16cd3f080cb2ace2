package tenants

import (
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func newTenant(a *cli.App) *cobra.Command {
	return cli.NewGroup("tenant", "Manage tenants, with their API keys, roles and quotas",
		newTenantCreate(a), newTenantList(a), newTenantShow(a), newTenantSet(a), NewCredentials(a, false),
		newTenantPlace(a), newTenantRole(a), newTenantTokenKey(a),
		newTenantQuota(a), newTenantUsage(a), newTenantReport(a), newTenantTop(a), newTenantRetain(a),
		newTenantKey(a), newTenantShred(a), newTenantVerifyShred(a),
		newTenantClone(a), newTenantReplace(a), newTenantDigest(a),
		newTenantSuspend(a), newTenantResume(a), newTenantDelete(a))
}

func newTenantCreate(a *cli.App) *cobra.Command {
	var service string
	create := &cobra.Command{
		Use: "create NAME", Short: "Create a tenant, and print its first credential", Args: cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := checkKeyServiceFlag(c, service); err != nil {
				return err
			}
			t, credential, err := createTenant(c.Context(), cl.Admin(), args[0], service)
			if err != nil {
				return fmt.Errorf("tenant %q: %w", args[0], err)
			}
			if a.JSON {
				o := cli.TenantJSON(t)
				o["credential"] = credential
				return a.PrintJSON(o)
			}
			return a.Printf("tenant %s created, id %d\ncredential, which cannot be shown again: %s\n", t.Name, t.Id, credential)
		}),
	}
	create.Flags().StringVar(&service, "key-service", "", "keep the tenant's key in this service of the nodes' --key-services (default: keyfile)")
	return create
}

func newTenantList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List all tenants", Args: cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			tenants, err := cl.Admin().ListTenants(c.Context())
			if err != nil {
				return err
			}
			return printTenants(a, tenants)
		}),
	}
}

func printTenants(a *cli.App, tenants []*vipkvpb.Tenant) error {
	if a.JSON {
		out := make([]cli.Object, len(tenants))
		for i, t := range tenants {
			out[i] = cli.TenantJSON(t)
		}
		return a.PrintJSON(cli.Object{"tenants": out})
	}
	rows := [][]string{{"ID", "NAME", "STATE", "CREDENTIALS", "CREATED"}}
	for _, t := range tenants {
		rows = append(rows, []string{
			strconv.Itoa(int(t.Id)), t.Name, proto.Word(t.Phase), strconv.Itoa(int(t.Credentials)),
			input.FormatTime(time.UnixMilli(t.CreatedMs)),
		})
	}
	return a.Table(rows)
}
