package tenants

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const quotaSetHelp = `Changes the parts of a tenant's quota that the flags name. The limits hold
for the whole cluster, within 5 seconds. 0 removes a limit.

A write costs one request unit for each started KiB of a value, and a read one for each
started 4 KiB. A call above the rate is refused with the time to wait, and the Go client
waits. Above its storage quota, a tenant can only read and delete.

Calls within the rate of --reserve go before the excess of other tenants, who may use what the
tenant leaves. The command exits with 4 unless the tenant's nodes can carry all their
reservations with one node lost.

With --default, the quota is for the tenants that are created from now on.`

func newTenantQuota(a *cli.App) *cobra.Command {
	return cli.NewGroup("quota", "Limit the request units and the storage of tenants", newQuotaSet(a), newQuotaShow(a))
}

// quotaTarget returns the tenant that a command names, or "" for --default.
func quotaTarget(c *cobra.Command, args []string, forNew bool) (string, error) {
	if forNew == (len(args) == 1) || !forNew && args[0] == "" {
		return "", cli.Usagef("usage: "+c.UseLine(), "give either the name of a tenant or --default")
	}
	if forNew {
		return "", nil
	}
	return args[0], nil
}

func newQuotaSet(a *cli.App) *cobra.Command {
	var units, reserve, storage uint64
	var weight uint32
	var forNew bool
	var name string
	var change client.QuotaChange
	c := &cobra.Command{
		Use: "set {NAME | --default}", Short: "Change a tenant's quota, or that of new tenants",
		Long: quotaSetHelp, Args: cli.ArgsBetween(0, 1),
		Example: "  vipkv tenant quota set acme --units 5000 --storage 10GiB --weight 4\n" +
			"  vipkv tenant quota set acme --reserve 2000\n" +
			"  vipkv tenant quota set --default --units 500",
		PreRunE: func(c *cobra.Command, args []string) (err error) {
			if name, err = quotaTarget(c, args, forNew); err != nil {
				return err
			}
			change = client.QuotaChange{UnitsPerSecond: ifGiven(c, "units", &units), ReservedUnitsPerSecond: ifGiven(c, "reserve", &reserve),
				StorageBytes: ifGiven(c, "storage", &storage), Weight: ifGiven(c, "weight", &weight)}
			if change == (client.QuotaChange{}) {
				return cli.Usagef("give --units, --reserve, --storage or --weight", "nothing to change")
			}
			return nil
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) (err error) {
			var q *vipkvpb.Quota
			owner := "tenant " + name
			if forNew {
				owner = "new tenants"
				q, err = cl.Admin().SetDefaultQuota(c.Context(), change)
			} else {
				q, err = cl.Admin().SetQuota(c.Context(), name, change)
			}
			if err != nil {
				return err
			}
			return a.Result(quotaJSON(name, q), "quota of %s: %s\n", owner, quotaText(q))
		}),
	}
	c.Flags().Uint64Var(&units, "units", 0, "request units a second; 0: no limit")
	c.Flags().Uint64Var(&reserve, "reserve", 0, "request units a second that go before other tenants' excess; 0: none")
	c.Flags().Var(input.SizeFlag(&storage), "storage", "stored bytes, such as 10GiB; 0: no limit")
	c.Flags().Uint32Var(&weight, "weight", 0, "share of busy nodes, relative to other tenants: 1 to 1000")
	c.Flags().BoolVar(&forNew, "default", false, "change the quota of new tenants")
	return c
}

func quotaText(q *vipkvpb.Quota) string {
	text := fmt.Sprintf("units a second %s, storage %s, weight %d",
		limitText(q.GetUnitsPerSecond(), cli.U64), limitText(q.GetStorageBytes(), cli.Size), q.GetWeight())
	if units := q.GetReservedUnitsPerSecond(); units > 0 {
		text += ", reserved " + cli.U64(units)
	}
	return text
}

// ifGiven returns the value of a flag, or nil if the command line does not have the flag.
func ifGiven[T any](c *cobra.Command, flag string, value *T) *T {
	if !c.Flags().Changed(flag) {
		return nil
	}
	return value
}

func newQuotaShow(a *cli.App) *cobra.Command {
	var forNew bool
	var name string
	c := &cobra.Command{
		Use: "show [NAME | --default]", Short: "Show a tenant's quota and how much of it is used", Args: cli.ArgsBetween(0, 1),
		Long: "Shows a tenant's quota and how much of it is used. Without NAME, it needs a tenant's\n" +
			"credential, and shows that tenant's own quota.",
		PreRunE: func(c *cobra.Command, args []string) (err error) {
			if !forNew && len(args) == 0 {
				a.Target.Role = cli.RoleTenant
				return nil
			}
			name, err = quotaTarget(c, args, forNew)
			return err
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			u, err := quotaOf(c.Context(), cl, name, forNew)
			if err != nil {
				return err
			}
			q := u.Quota
			rows := [][]string{{"RESOURCE", "QUOTA", "USED", "OF QUOTA"},
				{"units a second", limitText(q.GetUnitsPerSecond(), cli.U64), rateText(u.UnitsPerSecond), unitsPercent(u)},
				{"storage", limitText(q.GetStorageBytes(), cli.Size), storedText(u.StoredBytes), storagePercent(u)},
				{"weight", cli.U64(uint64(q.GetWeight())), "", ""}}
			if units := q.GetReservedUnitsPerSecond(); units > 0 {
				used := min(u.UnitsPerSecond, float64(units))
				rows = append(rows, []string{"reserved units a second", cli.U64(units), rateText(used), percentText(used, units)})
			}
			if u.ConsumerHeldBytes > 0 {
				rows = append(rows, []string{"held for consumers (in storage)", "", cli.Size(u.ConsumerHeldBytes), ""})
			}
			if u.BackupHeldBytes > 0 {
				rows = append(rows, []string{"held for backups (not in storage)", "", cli.Size(u.BackupHeldBytes), ""})
			}
			if !forNew {
				return a.ResultTable(useJSON(u), rows)
			}
			for i := range rows {
				rows[i] = rows[i][:2]
			}
			return a.ResultTable(quotaJSON("", q), rows)
		}),
	}
	c.Flags().BoolVar(&forNew, "default", false, "show the quota of new tenants")
	return c
}

// quotaJSON describes the quota of a tenant, or of new tenants if name is empty.
func quotaJSON(name string, q *vipkvpb.Quota) cli.Object {
	o := cli.Object{"quota": cli.Object{
		"units_per_second": q.GetUnitsPerSecond(), "storage_bytes": q.GetStorageBytes(), "weight": q.GetWeight(),
		"reserved_units_per_second": q.GetReservedUnitsPerSecond()}}
	if o["default"] = name == ""; name != "" {
		o["tenant"] = name
	}
	return o
}

func useJSON(u *vipkvpb.TenantUse) cli.Object {
	o := quotaJSON(u.Tenant, u.Quota)
	o["tenant_id"], o["stored_bytes"], o["units_per_second"] = u.TenantId, u.StoredBytes, roundRate(u.UnitsPerSecond)
	o["requests_per_second"], o["refusals_per_second"] = roundRate(u.RequestsPerSecond), roundRate(u.RefusalsPerSecond)
	o["backup_held_bytes"], o["consumer_held_bytes"] = u.BackupHeldBytes, u.ConsumerHeldBytes
	o["users"] = topUsersJSON(u.Users)
	return o
}

func limitText(limit uint64, format func(uint64) string) string {
	if limit == 0 {
		return "unlimited"
	}
	return format(limit)
}

func rateText(rate float64) string {
	if rate >= 100 {
		return fmt.Sprintf("%.0f", rate)
	}
	return fmt.Sprintf("%.1f", rate)
}

func storedText(stored *uint64) string {
	if stored == nil {
		return "unknown"
	}
	return cli.Size(*stored)
}

func percentText(used float64, limit uint64) string {
	if limit == 0 {
		return "-"
	}
	return fmt.Sprintf("%d %%", int(100*used/float64(limit)))
}

func unitsPercent(u *vipkvpb.TenantUse) string {
	return percentText(u.UnitsPerSecond, u.Quota.GetUnitsPerSecond())
}

func storagePercent(u *vipkvpb.TenantUse) string {
	if u.StoredBytes == nil {
		return "-"
	}
	return percentText(float64(*u.StoredBytes), u.Quota.GetStorageBytes())
}
