package tenants

import (
	"cmp"
	"iter"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const usageHelp = `Lists what one tenant or all tenants have used, by hour. NAME may be that of
a deleted tenant. Calls appear after some seconds, and within about a minute.
With a tenant's credential, it lists that tenant's own usage.

--from and --to take a date or a time, in UTC unless it names a zone, or a duration such
as 24h for that long ago. The list has the hours that overlap this period, and --to is
not a part of it: --from 2026-11-01 --to 2026-12-01 is November.

An hour has no row if the tenant made no call and its stored bytes did not change. After
vipkv tenant replace, the successor's usage continues under the same name and total. The
stored bytes of a standby or a clone are marked, so that they need not be billed twice.`

// usageFlags are the flags of `tenant usage`.
type usageFlags struct {
	from, to   string
	csv, total bool
}

// period returns the times that the flags name. to is zero if there is no bound.
func (f usageFlags) period(now time.Time) (from, to time.Time, err error) {
	parse := func(flag, text string, absent time.Time) (time.Time, error) {
		if text == "" {
			return absent, nil
		}
		t, err := input.ParseTimeIn(text, time.UTC)
		if err == nil {
			return t, nil
		}
		if t, ok := input.Relative(text, now); ok {
			return t, nil
		}
		if ago, err := input.ParseDuration(text); err == nil && ago >= 0 {
			return now.Add(-ago), nil
		}
		return t, cli.Usagef("give a date (2026-12-01), a time (2026-12-01T09:00Z) or a duration (24h)",
			"--%s: %q is not a time", flag, text)
	}
	if to, err = parse("to", f.to, time.Time{}); err != nil {
		return from, to, err
	}
	last := now.UTC()
	if !to.IsZero() {
		last = to.Add(-time.Millisecond).UTC()
	}
	if from, err = parse("from", f.from, time.Date(last.Year(), last.Month(), 1, 0, 0, 0, 0, time.UTC)); err != nil {
		return from, to, err
	}
	if !to.IsZero() && !to.After(from) {
		err = cli.Usagef("--to is not a part of the period: for one day, give the next day", "--to must be after --from")
	}
	return from, to, err
}

func newTenantUsage(a *cli.App) *cobra.Command {
	var f usageFlags
	var from, to time.Time
	c := &cobra.Command{
		Use: "usage [NAME]", Short: "List what tenants have used, by hour", Long: usageHelp, Args: cli.ArgsBetween(0, 1),
		Example: "  vipkv tenant usage acme --from 24h\n" +
			"  vipkv tenant usage --from 2026-11-01 --to 2026-12-01 --total --csv >november.csv",
		PreRunE: func(_ *cobra.Command, args []string) (err error) {
			if f.csv && a.JSON {
				return cli.Usagef("", "give either --csv or --json")
			}
			if len(args) == 1 && args[0] == "" {
				return cli.Usagef("without NAME, all tenants are listed", "the tenant's name is empty")
			}
			from, to, err = f.period(time.Now())
			return err
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			name := ""
			if len(args) == 1 {
				name = args[0]
			}
			rows := permittedUsage(c.Context(), cl, name, from, to)
			if f.total {
				rows = summed(rows)
			}
			if f.csv {
				return printUsageCSV(a, rows)
			}
			return printUsage(a, rows, f.total)
		}),
	}
	c.Flags().StringVar(&f.from, "from", "", "start of the period (default: the start of its last month)")
	c.Flags().StringVar(&f.to, "to", "", "end of the period (default: now)")
	c.Flags().BoolVar(&f.csv, "csv", false, "print comma-separated values")
	c.Flags().BoolVar(&f.total, "total", false, "print one row for each tenant, with its first hour and its last stored bytes")
	return c
}

// summed yields the sum of each tenant's rows.
func summed(rows iter.Seq2[*vipkvpb.Usage, error]) iter.Seq2[*vipkvpb.Usage, error] {
	return func(yield func(*vipkvpb.Usage, error) bool) {
		var sums usage.Sums
		for row, err := range rows {
			if err != nil {
				yield(nil, err)
				return
			}
			sums.Add(row)
		}
		for _, row := range sums.Rows() {
			if !yield(row, nil) {
				return
			}
		}
	}
}

func printUsageCSV(a *cli.App, rows iter.Seq2[*vipkvpb.Usage, error]) error {
	out := usage.NewCSV(a.Out)
	for row, err := range rows {
		if err == nil {
			err = out.Write(row)
		}
		if err != nil {
			return err
		}
	}
	return out.Flush()
}

func printUsage(a *cli.App, rows iter.Seq2[*vipkvpb.Usage, error], total bool) error {
	list := []cli.Object{}
	table := [][]string{{"HOUR", "TENANT", "UNITS", "REQUESTS", "REFUSED", "RECEIVED", "SENT", "STORED"}}
	if total {
		table[0][0] = "SINCE"
	}
	for u, err := range rows {
		if err != nil {
			return err
		}
		hour := time.UnixMilli(u.HourMs).UTC()
		if a.JSON {
			list = append(list, cli.Object{"hour": hour.Format(time.RFC3339), "hour_ms": u.HourMs, "tenant": u.Tenant,
				"tenant_id": u.TenantId, "customer_id": cmp.Or(u.CustomerId, u.TenantId),
				"units": u.Units, "requests": u.Requests, "refusals": u.Refusals,
				"received_bytes": u.ReceivedBytes, "sent_bytes": u.SentBytes, "stored_bytes": u.StoredBytes, "copy": u.Copy})
			continue
		}
		stored := storedText(u.StoredBytes)
		if u.Copy != "" {
			stored += " (" + u.Copy + ")"
		}
		table = append(table, []string{input.FormatTime(hour), u.Tenant, cli.U64(u.Units), cli.U64(u.Requests),
			cli.U64(u.Refusals), cli.Size(u.ReceivedBytes), cli.Size(u.SentBytes), stored})
	}
	return a.ResultTable(cli.Object{"usage": list}, table)
}
