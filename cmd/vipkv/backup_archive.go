package main

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/archive"
)

// withArchive adds --from to a command that needs no cluster, and makes run its action.
func (a *app) withArchive(c *cobra.Command, run func(ctx context.Context, ar *archive.Archive, args []string) error) *cobra.Command {
	from := &destinationFlags{env: a.env}
	from.add(c, "from")
	c.RunE = func(c *cobra.Command, args []string) error {
		ar, err := from.open(c.Context())
		if err != nil {
			return err
		}
		return explainBackup(run(c.Context(), ar, args))
	}
	return c
}

// catalogOf returns a catalog that is not empty, and its tenants with a name, or all if name is empty.
func catalogOf(ctx context.Context, ar *archive.Archive, name string) (*archive.Catalog, []*archive.Tenant, error) {
	c, err := ar.Catalog(ctx)
	switch {
	case err != nil:
		return nil, nil, err
	case len(c.Runs)+len(c.Damaged) == 0:
		return nil, nil, failf(exitNotFound, "vipkv backup run makes one", "there is no backup in %s", ar)
	case name == "":
		return c, c.Tenants, nil
	}
	tenants, err := c.Named(name)
	return c, tenants, err
}

func domainText(t *archive.Tenant) string { return fmt.Sprintf("%016x", t.Domain) }

func storedBytes(t *archive.Tenant) (n int64) {
	for _, p := range t.Parts() {
		n += p.Bytes()
	}
	return n
}

func errorTexts(errs []error) []string {
	texts := []string{}
	for _, err := range errs {
		texts = append(texts, err.Error())
	}
	return texts
}

func newBackupList(a *app) *cobra.Command {
	var name string
	c := &cobra.Command{Use: "list --from DESTINATION", Short: "Show the moments to which each tenant can be restored",
		Example: "  vipkv backup list --from dir:/var/backups/vipkv", Args: argsBetween(0, 0)}
	c.Flags().StringVar(&name, "tenant", "", "show only this tenant")
	return a.withArchive(c, func(ctx context.Context, ar *archive.Archive, _ []string) error {
		cat, tenants, err := catalogOf(ctx, ar, name)
		if err != nil {
			return err
		}
		rows, list := [][]string{{"TENANT", "DOMAIN", "RUNS", "SIZE", "RESTORABLE"}}, []object{}
		for _, t := range tenants {
			windows, texts := []object{}, []string{}
			for _, w := range t.Windows() {
				windows = append(windows, object{"first": uint64(w.First), "last": uint64(w.Last),
					"first_time": archive.Clock(w.First), "last_time": archive.Clock(w.Last)}.withText("first", "last"))
				texts = append(texts, w.String())
			}
			if t.Forgotten {
				windows, texts = []object{}, []string{"no: forgotten"}
			} else if len(t.Orphans) > 0 {
				texts = append(texts, "a run is missing: see vipkv backup verify")
			}
			rows = append(rows, []string{quote([]byte(t.Name)), domainText(t), fmt.Sprint(len(t.Parts())),
				size(uint64(storedBytes(t))), strings.Join(texts, ", ")})
			list = append(list, object{"name": t.Name, "domain": domainText(t), "runs": len(t.Parts()), "chains": len(t.Chains),
				"bytes": storedBytes(t), "windows": windows, "forgotten": t.Forgotten})
		}
		for _, damage := range cat.Damaged {
			a.note(damage.Error())
		}
		return a.resultTable(object{"tenants": list, "damaged": errorTexts(cat.Damaged)}, rows)
	})
}

func newBackupVerify(a *app) *cobra.Command {
	var name, keyfile, services string
	c := &cobra.Command{Use: "verify --from DESTINATION", Short: "Check the objects, checksums and chains of backups",
		Long: "Reads all objects of the backups, and checks their sums and that no run is missing. That needs\n" +
			"no key. With --keyfile, it also decrypts each frame. If it finds damage, the exit code is 9.",
		Example: "  vipkv backup verify --from dir:/var/backups/vipkv --keyfile ./keyfile", Args: argsBetween(0, 0)}
	c.Flags().StringVar(&name, "tenant", "", "check only this tenant")
	c.Flags().StringVar(&keyfile, "keyfile", "", "the keyfile of the cluster that was backed up")
	c.Flags().StringVar(&services, "key-services", "", "with --keyfile: the file of key services, as for vipkv start")
	return a.withArchive(c, func(ctx context.Context, ar *archive.Archive, _ []string) error {
		v := &archive.Verifier{Archive: ar}
		if keyfile != "" {
			keys, err := encryption.LoadKeyfile(keyfile)
			if err != nil {
				return err
			}
			if v.Keys, err = openKeyServices(keys, services); err != nil {
				return err
			}
		} else if services != "" || c.Flags().Changed("keyfile") {
			return usagef("", "decrypting needs a file in --keyfile")
		}
		return a.verifyBackups(ctx, v, name)
	})
}

func (a *app) verifyBackups(ctx context.Context, v *archive.Verifier, name string) error {
	cat, tenants, err := catalogOf(ctx, v.Archive, name)
	if err != nil {
		return err
	}
	var read atomic.Int64
	total, problems := int64(0), errorTexts(cat.Damaged)
	for _, t := range tenants {
		total += storedBytes(t)
	}
	v.Progress = func(n int64) { read.Add(n) }
	stop := a.showEvery(func() string {
		return progressBar(uint64(read.Load()), uint64(total)) + size(uint64(read.Load()))
	})
	for _, t := range tenants {
		var found []error
		if found, err = v.Tenant(ctx, t); err != nil {
			break
		}
		for _, p := range found {
			problems = append(problems, fmt.Sprintf("tenant %q: %v", t.Name, p))
		}
	}
	if stop(); err != nil {
		return err
	}
	text := strings.Join(problems, "\n")
	if len(problems) == 0 {
		text = fmt.Sprintf("ok: tenants %d, runs %d, %s", len(tenants), len(cat.Runs), size(uint64(read.Load())))
	}
	err = a.result(object{"ok": len(problems) == 0, "problems": problems, "tenants": len(tenants), "runs": len(cat.Runs),
		"bytes": read.Load(), "decrypted": v.Keys != nil}, "%s\n", text)
	if err != nil || len(problems) == 0 {
		return err
	}
	hint := "vipkv backup run --full begins new chains"
	if v.Keys != nil {
		hint = "if keys do not open, check --keyfile, --key-services and Vault, and remove shredded tenants with " +
			"vipkv backup forget; after damage, " + hint
	}
	return failf(exitCorrupt, hint, "the backups have problems: %d", len(problems))
}

func newBackupPrune(a *app) *cobra.Command {
	var o archive.PruneOptions
	c := &cobra.Command{Use: "prune --from DESTINATION --keep TIME", Short: "Delete the backups that a window of time does not need",
		Long: "Deletes old runs. Each moment within --keep stays restorable, and each tenant keeps its newest\n" +
			"intact chain, however old. Before a chain replaces older ones, prune reads it and checks its sums.",
		Example: "  vipkv backup prune --from dir:/var/backups/vipkv --keep 30d", Args: argsBetween(0, 0)}
	c.Flags().DurationVar(&o.Keep, "keep", 0, "how far back each moment stays restorable, such as 30d")
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would be deleted")
	return a.withArchive(c, func(ctx context.Context, ar *archive.Archive, _ []string) error {
		if !c.Flags().Changed("keep") || o.Keep < 0 {
			return usagef("for example --keep 30d", "--keep is missing or negative")
		}
		var read atomic.Int64
		o.Now, o.Progress = time.Now(), func(n int64) { read.Add(n) }
		stop := a.showEvery(func() string { return "verified " + size(uint64(read.Load())) })
		pruned, err := ar.Prune(ctx, o)
		if stop(); err != nil {
			return err
		}
		verb := "deleted"
		if o.DryRun {
			verb = "would delete"
		}
		err = a.result(object{"runs": append([]string{}, pruned.Runs...), "bytes": pruned.Bytes, "dry_run": o.DryRun,
			"problems": errorTexts(pruned.Problems)}, "%s %d runs, %s\n", verb, len(pruned.Runs), size(uint64(pruned.Bytes)))
		if err != nil || len(pruned.Problems) == 0 {
			return err
		}
		return failf(exitCorrupt, "vipkv backup verify lists all damage", "more was kept, because of damage: %s", pruned.Problems[0])
	})
}

func newBackupForget(a *app) *cobra.Command {
	var yes bool
	c := &cobra.Command{Use: "forget TENANT --from DESTINATION --yes", Short: "Make a deleted tenant's backups unreadable for good",
		Long: "Deletes a tenant's wrapped keys from the destination, with all versions of that object. Its\n" +
			"backups there can never be opened again, and prune deletes them. Copies of the destination are\n" +
			"not affected. If several tenants had the name, give the domain from \"vipkv backup list\".",
		Args: argsBetween(1, 1)}
	c.Flags().BoolVar(&yes, "yes", false, "confirm that the backups become unreadable")
	return a.withArchive(c, func(ctx context.Context, ar *archive.Archive, args []string) error {
		_, tenants, err := catalogOf(ctx, ar, args[0])
		switch {
		case err != nil:
			return err
		case len(tenants) != 1 || args[0] == "":
			return usagef("give the domain from vipkv backup list", "%q does not name exactly one tenant", args[0])
		case !yes:
			return usagef("give --yes", "this makes all backups of tenant %s in %s unreadable for good", tenants[0].Name, ar)
		}
		t := tenants[0]
		if err := ar.Forget(ctx, t.Domain); err != nil {
			return err
		}
		return a.result(object{"name": t.Name, "domain": domainText(t), "forgotten": true},
			"the keys of tenant %s are deleted from %s\n", t.Name, ar)
	})
}
