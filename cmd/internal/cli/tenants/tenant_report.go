package tenants

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	servicereport "github.com/vipkv/vipkv/kv/activity/report"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const reportHelp = `Shows the service that a tenant has got: its availability and outages, its latency with
the SDKs' retries, and its refusals by cause. The default period is the present month.
Times are in UTC unless they name a zone.

The last week has steps of five minutes, and the busiest users and conversations.
Operators see pseudonyms for them. With a tenant's credential, the command shows that
tenant's own report, with their names. Earlier periods have whole days, for 400 days.

Time without data never counts as available, and idle time does not count at all.`

// reportFlags are the flags of `tenant report`.
type reportFlags struct{ month, at, from, to, step string }

func (f reportFlags) period(now time.Time) (p *vipkvpb.ReportPeriod, err error) {
	switch _, notMonth := time.Parse("2006-01", f.month); {
	case f.month != "" && f.at != "" || f.month+f.at != "" && f.from+f.to != "":
		return nil, cli.Usagef("", "give only one of --month, --at, and --from with --to")
	case f.month != "" && notMonth != nil:
		return nil, cli.Usagef("give one such as 2027-01", "--month: %q is not a month", f.month)
	case f.month+f.at != "":
		if p, err = servicereport.ParsePeriod(f.month+f.at, now); err != nil {
			return nil, cli.Usagef("", "--at: %v", err)
		}
	default:
		from, to, err := usageFlags{from: f.from, to: f.to}.period(now)
		if err != nil {
			return nil, err
		}
		p = servicereport.Between(from, to)
	}
	if f.step != "" {
		step, err := input.ParseDuration(f.step)
		if err != nil || step != 5*time.Minute && step != time.Hour && step != 24*time.Hour {
			return nil, cli.Usagef("give 5m, 1h or 1d", "--step: %q is not a step", f.step)
		}
		p.StepMs = step.Milliseconds()
	}
	return p, nil
}

func newTenantReport(a *cli.App) *cobra.Command {
	var f reportFlags
	var period *vipkvpb.ReportPeriod
	c := &cobra.Command{
		Use: "report [NAME]", Short: "Show a tenant's availability, latency and refusals", Long: reportHelp, Args: cli.ArgsBetween(0, 1),
		Example: "  vipkv tenant report acme --month 2027-01\n" +
			"  vipkv tenant report acme --at 14:03\n" +
			"  vipkv tenant report acme --from 7d --step 5m --json",
		PreRunE: func(_ *cobra.Command, args []string) (err error) {
			if len(args) == 1 && args[0] == "" {
				return cli.Usagef("without NAME, the credential's own tenant is shown", "the tenant's name is empty")
			}
			period, err = f.period(time.Now())
			return err
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			r, err := permittedReport(c.Context(), cl, args, period)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(tenantReportJSON(r))
			}
			return printTenantReport(a, r)
		}),
	}
	c.Flags().StringVar(&f.month, "month", "", "the month, such as 2027-01")
	c.Flags().StringVar(&f.at, "at", "", "the half hour around a time, such as 14:03, or a whole day")
	c.Flags().StringVar(&f.from, "from", "", "start of the period: a date, a time, or a duration for that long ago")
	c.Flags().StringVar(&f.to, "to", "", "end of the period (default: now)")
	c.Flags().StringVar(&f.step, "step", "", "length of a step: 5m, 1h or 1d (default: by the period)")
	return c
}

// permittedReport returns the report of the tenant in args, or else of the credential's tenant.
func permittedReport(ctx context.Context, cl *client.Client, args []string, period *vipkvpb.ReportPeriod) (*vipkvpb.TenantReport, error) {
	if len(args) == 0 {
		r, err := cl.Report(ctx, period)
		if status.Code(err) == codes.PermissionDenied && strings.Contains(err.Error(), "no access to tenants' data") {
			return nil, cli.Usagef("vipkv tenant list shows the tenants", "an operator must give the tenant's NAME")
		}
		return r, err
	}
	r, err := cl.Admin().TenantReport(ctx, args[0], period)
	if status.Code(err) != codes.PermissionDenied {
		return r, err
	}
	if _, err := ownQuota(ctx, cl, args[0], err); err != nil {
		return nil, err
	}
	return cl.Report(ctx, period)
}
