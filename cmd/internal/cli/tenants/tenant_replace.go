package tenants

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/tenant"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const tenantReplaceHelp = `Puts another tenant, such as a restored one, in the place of a tenant. Applications keep their
credentials and tokens, and then see the other tenant's data.

The two tenants swap their names, credentials, token keys, roles, quotas and bills in one commit.
Before that, the tenant's calls are refused for 5 seconds, or for 30 if a node is silent. Nothing
is deleted: the replaced data stays, suspended, under the other name. A tenant that was suspended
stays suspended until vipkv tenant resume.

Records that are redacted in the tenant are first redacted in OTHER too, and erased users are
erased there. That may read all records of the tenant, which keeps serving meanwhile.

If the two have different default retentions, --retention must say which one holds. If OTHER is
no restore or clone of the tenant, the command asks at a terminal, and warns in a script.

To undo it, run vipkv tenant resume OTHER, and then this command again.`

func newTenantReplace(a *cli.App) *cobra.Command {
	var by, retention string
	var yes, skipRedactions bool
	c := &cobra.Command{
		Use: "replace NAME --by OTHER", Short: "Put a restored or cloned tenant in the place of a tenant",
		Long: tenantReplaceHelp, Args: cli.ArgsBetween(1, 1), Example: "  vipkv tenant replace acme --by acme-restored",
		RunE: func(c *cobra.Command, args []string) error {
			req := &vipkvpb.ReplaceTenantRequest{Name: args[0], By: by, SkipRedactions: skipRedactions}
			switch retention {
			case "":
			case "current":
				req.Retention = vipkvpb.ReplaceRetention_REPLACE_RETENTION_CURRENT
			case "other":
				req.Retention = vipkvpb.ReplaceRetention_REPLACE_RETENTION_OTHER
			default:
				return cli.Usagef("give current for that of NAME, or other for that of OTHER", "--retention %q is not known", retention)
			}
			if by == "" {
				return cli.Usagef("usage: "+c.UseLine(), "name the other tenant with --by")
			}
			return a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
				return replaceTenant(c.Context(), a, cl.Admin(), req, yes)
			})(c, args)
		},
	}
	c.Flags().StringVar(&by, "by", "", "the tenant that takes its place")
	c.Flags().StringVar(&retention, "retention", "", "the default retention that holds afterwards: current (of NAME) or other (of OTHER)")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask if OTHER is no copy of the tenant")
	c.Flags().BoolVar(&skipRedactions, "skip-redactions", false, "do not repeat the redactions and erasures of NAME in OTHER, as when NAME cannot be read")
	return c
}

func replaceTenant(ctx context.Context, a *cli.App, admin *client.Admin, req *vipkvpb.ReplaceTenantRequest, yes bool) error {
	old, err := admin.GetTenant(ctx, req.Name)
	if err != nil {
		return err
	}
	by, err := admin.GetTenant(ctx, req.By)
	if err != nil {
		return err
	}
	req.Id, req.ById = old.Id, by.Id
	if old.DomainId == 0 || by.DomainId == 0 { // a node of 0.3.0 has answered, or a tenant is being deleted
		if old.KeepMs != by.KeepMs {
			a.Note(fmt.Sprintf("warning: tenant %s keeps records %s, and %s %s; check the result with vipkv tenant show %[1]s",
				old.Name, tenant.RetentionText(old.KeepMs), by.Name, tenant.RetentionText(by.KeepMs)))
		}
	} else if !tenant.Related(old, by) {
		a.Note(fmt.Sprintf("warning: tenant %s is no restore or clone of %s. The credentials of %[2]s will read and write "+
			"the data of %[1]s, and those of %[1]s will be refused.", by.Name, old.Name))
		if f, ok := a.In.(*os.File); ok && !yes && term.IsTerminal(int(f.Fd())) && !a.Confirm(ctx, "Replace "+old.Name+"?") {
			return cli.Usagef("answer yes, or give --yes", "tenant %s was not replaced", old.Name)
		}
	}
	a.ShowProgress("looking for redactions, then waiting until all nodes refuse the calls of " + req.Name)
	r, err := admin.ReplaceTenantWith(ctx, req)
	if a.ShowProgress(""); err != nil {
		return err
	}
	notes := ""
	if n := r.Search.GetRepeated(); n > 0 {
		notes += fmt.Sprintf("records that were redacted in it, as in its former data: %d\n", n)
	}
	if tenant.Related(old, by) || r.Search == nil {
		warnOfRedactions(a, req, r.Search)
	}
	if r.Current.KeepMs != old.KeepMs {
		notes += fmt.Sprintf("its streams now keep their records %s by default\n", tenant.RetentionText(r.Current.KeepMs))
	}
	if r.Current.Phase == vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED {
		notes += fmt.Sprintf("it stays suspended until vipkv tenant resume %s\n", req.Name)
	}
	a.NoteReservationShortages(ctx, admin)
	defer a.NoteReplay(req.Name)
	return a.Result(cli.Object{"current": cli.TenantJSON(r.Current), "replaced": cli.TenantJSON(r.Replaced), "redacted": r.Search.GetRepeated()},
		"tenant %s now has the data of %s, and keeps its credentials and roles\n%s"+
			"its former data is in the suspended tenant %[2]s, until vipkv tenant delete %[2]s\n", req.Name, req.By, notes)
}

// warnOfRedactions names the redactions that a replacement may have undone.
func warnOfRedactions(a *cli.App, req *vipkvpb.ReplaceTenantRequest, search *vipkvpb.RedactionSearch) {
	if search == nil || req.SkipRedactions {
		a.Note(fmt.Sprintf("warning: the redactions of %s were not repeated. Records that were redacted after %s was copied "+
			"are readable again.", req.Name, req.By))
	} else if search.CompleteFrom != 0 {
		a.Note(fmt.Sprintf("warning: the history of %s began at %s. A record that was redacted before that, but after %s was "+
			"copied, is readable again if it has also been truncated or its stream deleted. Users who were erased then may "+
			"keep their newer data.",
			req.Name, restore.TimeText(search.CompleteFrom), req.By))
	}
}
