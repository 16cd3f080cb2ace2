package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/activity/audit"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/act"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const auditListHelp = `Shows who did what, oldest first. With --json, each record is a line of its own.

  vipkv audit list
  vipkv audit list --tenant acme --since 24h
  vipkv audit list --kind denial --limit 0
  vipkv audit list --outcome PermissionDenied --since 2026-12-01T00:00Z --until 2026-12-02T00:00Z`

const auditVerifyHelp = `Names each record that was changed, removed or reordered, and an end that was cut off.
Without PATH it checks the cluster's copy and each node's files. PATH is an export, or a
node's data directory. With --keyfile, no cluster is needed. Findings give exit code 12.

  vipkv audit verify
  vipkv audit verify audit.jsonl
  vipkv audit verify ./node1 --keyfile ./keyfile`

func newAudit(a *cli.App) *cobra.Command {
	return cli.NewGroup("audit", "List, verify and export the audit log of administration, denials and key use",
		newAuditList(a), newAuditVerify(a), &cobra.Command{
			Use: "export FILE", Short: "Write all records to a new file that can be verified later", Args: cli.ArgsBetween(1, 1),
			RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
				var records int
				err := writeNewFile(args[0], func(f *os.File) error {
					spool, err := os.CreateTemp(filepath.Dir(args[0]), filepath.Base(args[0])+".*.tmp")
					if err != nil {
						return err
					}
					records, err = audit.Export(c.Context(), cl.Admin(), f, spool)
					return cmp.Or(err, spool.Close(), os.Remove(spool.Name()))
				})
				if err != nil {
					return err
				}
				return a.Result(cli.Object{"file": args[0], "records": records}, "wrote %d records to %s\n", records, args[0])
			}),
		})
}

// writeNewFile creates a private file, and removes it again if write fails.
func writeNewFile(path string, write func(*os.File) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return cli.Failf(cli.ExitConflict, "choose another name", "%s exists, and was not changed", path)
	}
	if err != nil {
		return err
	}
	if err := cmp.Or(write(f), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

func newAuditList(a *cli.App) *cobra.Command {
	var f audit.Filter
	c := &cobra.Command{
		Use: "list", Short: "Show who did what", Long: auditListHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if f.Limit < 0 {
				return cli.Usagef("0 means no limit", "--limit is negative")
			}
			for _, kind := range f.Kinds {
				if !slices.Contains(act.Kinds(), act.Kind(kind)) {
					return cli.Usagef("", "--kind: %q is not one of %v", kind, act.Kinds())
				}
			}
			if err := spellOutcomes(f.Outcomes); err != nil {
				return err
			}
			if !f.Until.IsZero() && !f.Since.Before(f.Until) {
				return cli.Usagef("", "--since must lie before --until")
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if f.Tenant != "" {
				t, err := cl.Admin().GetTenant(c.Context(), f.Tenant)
				if err != nil && status.Code(err) != codes.NotFound { // a deleted tenant still has records
					return err
				}
				if t != nil {
					f.TenantIDs, f.Domains = []uint32{t.Id}, []string{act.Domain(t.DomainId)}
				}
				for _, s := range tenant.Predecessors(t.GetId(), t.GetSuccessions()) {
					f.TenantIDs, f.Domains = append(f.TenantIDs, s.PredecessorId), append(f.Domains, act.Domain(s.PredecessorDomain))
				}
			}
			records, err := audit.List(c.Context(), cl.Admin(), f)
			if err != nil {
				return err
			}
			return printAudit(a, records)
		},
	}
	c.Flags().IntVar(&f.Limit, "limit", 100, "how many of the newest records to show; 0: all")
	c.Flags().Var(cli.SinceFlag(&f.Since), "since", "only records since this time, such as 2026-12-27T09:00Z or -24h")
	c.Flags().Var(cli.PastTime{At: &f.Until}, "until", "only records before this time")
	c.Flags().StringSliceVar(&f.Outcomes, "outcome", nil, "only records with these outcomes, such as OK, Started or PermissionDenied")
	c.Flags().StringSliceVar(&f.Kinds, "kind", nil, "only records of these kinds: admin, bulk, denial, key, node")
	c.Flags().StringVar(&f.Tenant, "tenant", "", "only records about this tenant")
	c.Flags().StringVar(&f.Credential, "by", "", "only calls with the credential that has this id")
	c.Flags().Uint64Var(&f.Node, "node", 0, "only records of this node")
	return c
}

// spellOutcomes gives each outcome the spelling of the records.
func spellOutcomes(outcomes []string) error {
	known := []string{act.Started}
	for code := codes.OK; code <= codes.Unauthenticated; code++ {
		known = append(known, code.String())
	}
	for i, outcome := range outcomes {
		at := slices.IndexFunc(known, func(k string) bool { return strings.EqualFold(k, strings.ReplaceAll(outcome, "_", "")) })
		if at < 0 {
			return cli.Usagef("", "--outcome: %q is not one of %v", outcome, known)
		}
		outcomes[i] = known[at]
	}
	return nil
}

// auditTenantsShown is the number of a record's tenants up to which the table names them.
const auditTenantsShown = 3

func printAudit(a *cli.App, records []audit.Record) error {
	rows := [][]string{{"TIME", "NODE", "KIND", "ACT", "OUTCOME", "TENANT", "BY", "DETAILS"}}
	for _, r := range records {
		if a.JSON {
			if err := a.PrintJSON(r); err != nil {
				return err
			}
			continue
		}
		r.Tenant = cmp.Or(audit.TenantLabel(r.Tenant, r.TenantID), strings.Join(r.Tenants, ","))
		if len(r.Tenants) > auditTenantsShown {
			r.Tenant = cli.Plural(len(r.Tenants), "tenant")
		}
		var details []string
		for _, name := range slices.Sorted(maps.Keys(r.Details)) {
			details = append(details, name+"="+r.Details[name])
		}
		if r.Repeats > 0 {
			details = append(details, fmt.Sprintf("(%d more)", r.Repeats))
		}
		row := []string{r.Time.Format("2006-01-02T15:04:05Z"), cli.U64(r.Node), string(r.Kind), r.Act, r.Outcome, r.Tenant,
			strings.Join(strings.Fields(r.Role+" "+r.Credential+" "+r.From), " "), strings.Join(details, " ")}
		for i, cell := range row {
			row[i] = cli.Quote([]byte(cmp.Or(cell, "-")))
		}
		rows = append(rows, row)
	}
	if len(rows) > 1 {
		return a.Table(rows)
	}
	if !a.JSON {
		a.Note("no record matches")
	}
	return nil
}

func newAuditVerify(a *cli.App) *cobra.Command {
	var keyfile string
	c := &cobra.Command{
		Use: "verify [PATH]", Short: "Check that no record was changed, removed or reordered", Long: auditVerifyHelp,
		Args: cli.ArgsBetween(0, 1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			var report *audit.Report
			switch {
			case len(args) == 1:
				report, err = verifyAuditPath(c.Context(), a, args[0], keyfile)
			case keyfile != "":
				err = cli.Usagef("", "--keyfile needs the PATH of an export or a data directory")
			default:
				report, err = verifyClusterAudit(c.Context(), a)
			}
			if err != nil {
				return err
			}
			var text strings.Builder
			for _, f := range report.Findings {
				fmt.Fprintf(&text, "%-9s  %s: %s\n", f.Kind, f.Where, f.Text)
			}
			report.Findings = append([]audit.Finding{}, report.Findings...)
			err = a.Result(report, "%s%d authentic records, %d findings\n", &text, report.Records, len(report.Findings))
			if err != nil || len(report.Findings) == 0 {
				return err
			}
			hint := "keep a copy of the files as evidence; docs/secure/audit.md explains each finding"
			if report.Records == 0 {
				hint = "no record is authentic: they are from a cluster with another keyfile, or a program has reformatted them"
			}
			return cli.Failf(cli.ExitProblems, hint, "the audit record could not be verified")
		},
	}
	c.Flags().StringVar(&keyfile, "keyfile", "", "check PATH with the cluster's keyfile, without asking the cluster")
	return c
}

func verifyClusterAudit(ctx context.Context, a *cli.App) (*audit.Report, error) {
	cl, err := a.Open(ctx)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	nodes, err := cl.Admin().ListNodes(ctx)
	if err != nil {
		return nil, err
	}
	files := map[uint64]audit.Files{}
	for _, n := range nodes {
		files[n.Id] = func(after string) (page *vipkvpb.AuditPage, err error) {
			err = askNode(ctx, a, n, func(admin *client.Admin) (err error) {
				page, err = admin.ReadAuditFile(ctx, &vipkvpb.ReadAuditFileRequest{NodeId: n.Id, After: after})
				return err
			})
			return page, err
		}
	}
	return audit.VerifyCluster(ctx, cl.Admin(), files)
}

// askNode calls f with a client whose only endpoint is the node.
func askNode(ctx context.Context, a *cli.App, n *vipkvpb.Node, f func(*client.Admin) error) error {
	credential, err := a.ResolveCredential()
	if err != nil {
		return err
	}
	cl, err := a.OpenWith(ctx, []string{n.ClientAddress}, credential, a.Timeout)
	if err != nil {
		return err
	}
	defer cl.Close()
	return f(cl.Admin())
}

func verifyAuditPath(ctx context.Context, a *cli.App, path, keyfile string) (*audit.Report, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if keyfile == "" {
		if info.IsDir() {
			return nil, cli.Usagef("without PATH, the cluster checks its nodes' files", "a data directory needs --keyfile")
		}
		cl, err := a.Open(ctx)
		if err != nil {
			return nil, err
		}
		defer cl.Close()
		return audit.VerifyExport(f, path, func(lines [][]byte) (*vipkvpb.AuditPage, error) {
			return cl.Admin().CheckAudit(ctx, lines)
		})
	}
	k, err := encryption.LoadKeyfile(keyfile)
	if err != nil {
		return nil, err
	}
	key := audit.NewKey(k.Pepper())
	if !info.IsDir() {
		return audit.VerifyExport(f, path, func(lines [][]byte) (*vipkvpb.AuditPage, error) { return key.Check(lines), nil })
	}
	for _, path := range []string{filepath.Join(path, "audit"), path} {
		dir := audit.Dir{FS: engine.DefaultFS(), Path: path}
		if names, _, err := dir.Names(); err != nil {
			return nil, err
		} else if len(names) > 0 {
			return audit.VerifyFiles(func(after string) (*vipkvpb.AuditPage, error) { return dir.Page(key, after) })
		}
	}
	return nil, cli.Failf(cli.ExitNotFound, "name a node's data directory", "%s has no audit files", path)
}
