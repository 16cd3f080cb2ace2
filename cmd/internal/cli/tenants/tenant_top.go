package tenants

import (
	"context"
	"math"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func newTenantTop(a *cli.App) *cobra.Command {
	var limit uint32
	var users, own bool
	c := &cobra.Command{
		Use: "top", Short: "List the tenants or users that use the most request units now", Args: cli.ArgsBetween(0, 0),
		Long: "Lists the tenants that use the most request units now. --users lists the five busiest users of\n" +
			"each, under pseudonyms. A tenant sees its own users' ids beside these with --own.",
		PreRunE: func(*cobra.Command, []string) error {
			if own {
				a.Target.Role = cli.RoleTenant
			}
			return nil
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			top, err := busiestTenants(c.Context(), cl, limit, own)
			if err != nil {
				return err
			}
			list := []cli.Object{}
			for _, u := range top {
				list = append(list, useJSON(u))
			}
			if users || own {
				return a.ResultTable(cli.Object{"tenants": list}, topUserRows(top, own))
			}
			return a.ResultTable(cli.Object{"tenants": list}, topTenantRows(top))
		}),
	}
	c.Flags().Uint32Var(&limit, "limit", 20, "number of tenants, at most 100")
	c.Flags().BoolVar(&users, "users", false, "list the busiest users of these tenants")
	c.Flags().BoolVar(&own, "own", false, "with a tenant's credential: list its busiest users, with their ids")
	return c
}

func busiestTenants(ctx context.Context, cl *client.Client, limit uint32, own bool) ([]*vipkvpb.TenantUse, error) {
	if !own {
		return cl.Admin().TopTenants(ctx, limit)
	}
	use, err := quotaOf(ctx, cl, "", false)
	return []*vipkvpb.TenantUse{use}, err
}

func topTenantRows(top []*vipkvpb.TenantUse) [][]string {
	rows := [][]string{{"TENANT", "UNITS/S", "OF QUOTA", "REQUESTS/S", "REFUSED/S", "STORED", "OF QUOTA", "WEIGHT"}}
	for _, u := range top {
		rows = append(rows, []string{u.Tenant, rateText(u.UnitsPerSecond), unitsPercent(u),
			rateText(u.RequestsPerSecond), rateText(u.RefusalsPerSecond), storedText(u.StoredBytes),
			storagePercent(u), cli.U64(uint64(u.Quota.GetWeight()))})
	}
	return rows
}

func topUserRows(top []*vipkvpb.TenantUse, own bool) [][]string {
	rows := [][]string{{"TENANT", "PSEUDONYM", "UNITS/S", "REFUSED/S"}}
	if own {
		rows[0][0] = "USER"
	}
	for _, t := range top {
		for _, u := range t.Users {
			row := []string{t.Tenant, u.Pseudonym, rateText(u.UnitsPerSecond), rateText(u.RefusalsPerSecond)}
			if own {
				row[0] = u.User
			}
			rows = append(rows, row)
		}
	}
	return rows
}

func topUsersJSON(users []*vipkvpb.UserUse) []cli.Object {
	list := []cli.Object{}
	for _, u := range users {
		o := cli.Object{"pseudonym": u.Pseudonym, "units_per_second": roundRate(u.UnitsPerSecond), "refusals_per_second": roundRate(u.RefusalsPerSecond)}
		if u.User != "" {
			o["user"] = u.User
		}
		list = append(list, o)
	}
	return list
}

func roundRate(rate float64) float64 { return math.Round(rate*100) / 100 }
