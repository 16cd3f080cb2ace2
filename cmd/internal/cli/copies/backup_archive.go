package copies

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
)

// withArchive adds --from to a command that needs no cluster, and makes run its action.
func withArchive(a *cli.App, c *cobra.Command, run func(ctx context.Context, ar *archive.Archive, args []string) error) *cobra.Command {
	from := Destination(a)
	from.Add(c, "from")
	c.RunE = func(c *cobra.Command, args []string) error {
		ar, err := from.Open(c.Context())
		if err != nil {
			return err
		}
		return explainBackup(run(c.Context(), ar, args))
	}
	return c
}

// catalogOf returns a catalog that is not empty, and its tenants with a name, or all if name is empty.
func catalogOf(ctx context.Context, ar *archive.Archive, name string) (*archive.Catalog, []*archive.Summary, error) {
	return readCatalog(ctx, ar.Catalog, name)
}

// readCatalog is catalogOf for any kind of catalog.
func readCatalog(ctx context.Context, read func(context.Context) (*archive.Catalog, error), name string) (*archive.Catalog, []*archive.Summary, error) {
	c, err := read(ctx)
	switch {
	case err != nil:
		return nil, nil, err
	case c.CheckNotEmpty() != nil:
		return nil, nil, cli.Failf(cli.ExitNotFound, "vipkv backup run makes one", "there is no backup in %s", c.Archive())
	case name == "":
		return c, c.Tenants, nil
	}
	tenants, err := c.Named(name)
	return c, tenants, err
}

func domainTexts(tenants []*archive.Summary) []string {
	texts := []string{}
	for _, t := range tenants {
		texts = append(texts, archive.DomainText(t.Domain))
	}
	return texts
}

const archivedHint = "bring the objects back from the archive class, and let the lifecycle rule wait longer"

// noteArchived warns of archived objects in one line, because there may be thousands.
func noteArchived(a *cli.App, archived []error, effect string) {
	if len(archived) > 0 {
		a.Note(fmt.Sprintf("warning: archived objects: %d, so %s; the first: %s", len(archived), effect, archived[0]))
	}
}

func errorTexts(errs []error) []string {
	texts := []string{}
	for _, err := range errs {
		texts = append(texts, err.Error())
	}
	return texts
}

func newBackupList(a *cli.App) *cobra.Command {
	var name string
	c := &cobra.Command{Use: "list --from DESTINATION", Short: "Show each tenant's recovery window",
		Example: "  vipkv backup list --from dir:/var/backups/vipkv", Args: cli.ArgsBetween(0, 0)}
	c.Flags().StringVar(&name, "tenant", "", "show only the tenants that have or had this name")
	return withArchive(a, c, func(ctx context.Context, ar *archive.Archive, _ []string) error {
		cat, tenants, err := readCatalog(ctx, ar.Overview, name)
		if err != nil {
			return err
		}
		archived, damaged := archive.SplitArchived(cat.Damaged)
		rows, list := [][]string{{"TENANT", "DOMAIN", "RUNS", "SIZE", "RESTORABLE"}}, []cli.Object{}
		for _, t := range tenants {
			windows, texts := []cli.Object{}, []string{}
			for _, w := range t.Windows() {
				windows = append(windows, cli.Object{"first": uint64(w.First), "last": uint64(w.Last),
					"first_time": archive.Clock(w.First), "last_time": archive.Clock(w.Last)}.WithText("first", "last"))
				texts = append(texts, w.String())
			}
			former, until := t.FormerName()
			if former != "" {
				texts = append(texts, fmt.Sprintf("named %s until %s", cli.Quote([]byte(former)), archive.Clock(until)))
			}
			if taken, ok := cat.LastTakeOver(t); ok {
				texts = append(texts, "by a recovered or copied cluster since "+archive.Clock(taken.First.To))
			}
			if len(t.MovedTo) > 0 {
				texts = append(texts, "restored in another cluster as "+archive.DomainText(t.MovedTo[0].Domain))
			} else if t.Gone {
				texts = append(texts, "gone from later backups")
			}
			if t.Forgotten {
				windows, texts = []cli.Object{}, []string{"no: forgotten"}
			} else if t.Forgetting {
				texts = append(texts, "keys are left: repeat vipkv backup forget")
			} else if t.Broken && len(archived) > 0 {
				texts = append(texts, "a run is archived or missing")
			} else if t.Broken {
				texts = append(texts, "a run is missing: see vipkv backup verify")
			}
			rows = append(rows, []string{cli.Quote([]byte(t.Name)), archive.DomainText(t.Domain), fmt.Sprint(t.PartCount),
				cli.Size(uint64(t.Bytes)), strings.Join(texts, ", ")})
			list = append(list, cli.Object{"name": t.Name, "domain": archive.DomainText(t.Domain), "runs": t.PartCount, "chains": t.ChainCount(),
				"bytes": t.Bytes, "windows": windows, "forgotten": t.Forgotten, "forgetting": t.Forgetting, "gone": t.Gone,
				"former_name": former, "cluster": t.Cluster(), "moved_to": domainTexts(t.MovedTo)})
		}
		for _, damage := range damaged {
			a.Note(damage.Error())
		}
		noteArchived(a, archived, "their backups are left out")
		unfinished := []cli.Object{}
		for _, p := range cat.Unfinished() {
			if domain, began := archive.DomainText(p.Domain), archive.Clock(p.FullID().To); name == "" || name == p.Name || name == domain {
				rows = append(rows, []string{cli.Quote([]byte(p.Name)), domain, "-", "-", "not yet: an unfinished full backup of " + began})
				unfinished = append(unfinished, cli.Object{"name": p.Name, "domain": domain, "time": began})
			}
		}
		err = a.ResultTable(cli.Object{"tenants": list, "unfinished": unfinished, "damaged": errorTexts(damaged),
			"archived": errorTexts(archived)}, rows)
		if err != nil || len(tenants) > 0 || len(unfinished) == 0 {
			return err
		}
		return cli.Failf(cli.ExitNotFound, "vipkv backup run finishes it", "there is no backup in %s yet: the first one is unfinished", ar)
	})
}

func newBackupVerify(a *cli.App) *cobra.Command {
	var name, keyfile, services string
	c := &cobra.Command{Use: "verify --from DESTINATION", Short: "Check the objects, checksums and chains of backups",
		Long: "Reads all objects of the backups, and checks their sums and that none is missing. That needs\n" +
			"no key. With --keyfile, it also decrypts them, and reads both ends of each chain as a\n" +
			"restore would. If it finds damage, the exit code is 9.",
		Example: "  vipkv backup verify --from dir:/var/backups/vipkv --keyfile ./keyfile", Args: cli.ArgsBetween(0, 0)}
	c.Flags().StringVar(&name, "tenant", "", "check only this tenant")
	c.Flags().StringVar(&keyfile, "keyfile", "", "the keyfile of the cluster that was backed up")
	c.Flags().StringVar(&services, "key-services", "", "with --keyfile: the file of key services, as for vipkv start")
	return withArchive(a, c, func(ctx context.Context, ar *archive.Archive, _ []string) error {
		v := &archive.Verifier{Archive: ar}
		if keyfile != "" {
			keys, err := encryption.LoadKeyfile(keyfile)
			if err != nil {
				return err
			}
			service, err := cli.OpenKeyServices(keys, services)
			if err != nil {
				return err
			}
			v = restore.NewVerifier(ar, service)
		} else if services != "" || c.Flags().Changed("keyfile") {
			return cli.Usagef("", "decrypting needs a file in --keyfile")
		}
		return verifyBackups(ctx, a, v, name)
	})
}

// notChecked says what a verifier leaves out. unfinished is the number of unfinished full backups.
func notChecked(v *archive.Verifier, unfinished int) []string {
	list := []string{"whether the backups can be decrypted and restored; give --keyfile"}
	if v.Keys != nil {
		list[0] = "restores to the times between the two ends of a chain"
	}
	if unfinished > 0 {
		list = append(list, cli.Plural(unfinished, "unfinished full backup"))
	}
	return list
}

func verifyBackups(ctx context.Context, a *cli.App, v *archive.Verifier, name string) error {
	cat, tenants, err := catalogOf(ctx, v.Archive, name)
	if err != nil {
		return err
	}
	ofIndex, err := cat.CheckIndex(ctx)
	if err != nil {
		return err
	}
	var read atomic.Int64
	var total int64
	for _, t := range tenants {
		total += t.Bytes
	}
	v.Progress = func(n int64) { read.Add(n) }
	stop := a.ShowEvery(func() string {
		return cli.ProgressBar(uint64(read.Load()), uint64(total)) + cli.Size(uint64(read.Load()))
	})
	found, err := v.Tenants(ctx, cat, tenants)
	if stop(); err != nil {
		return err
	}
	archived, found := archive.SplitArchived(found)
	problems := errorTexts(append(found, ofIndex...))
	text, checked := strings.Join(problems, "\n"), fmt.Sprintf("tenants %d, runs %d, %s", len(tenants), len(cat.Runs), cli.Size(uint64(read.Load())))
	ok := len(problems)+len(archived) == 0
	if ok {
		text = "ok: " + checked
	} else if len(problems) == 0 {
		text = "no damage in what can be read: " + checked
	}
	unfinished := len(cat.Unfinished())
	unchecked := notChecked(v, unfinished)
	for _, what := range unchecked {
		text += "\nnot checked: " + what
	}
	a.NoteWarnings(v.Warnings)
	err = a.Result(cli.Object{"ok": ok, "problems": problems, "archived": errorTexts(archived), "tenants": len(tenants), "runs": len(cat.Runs),
		"bytes": read.Load(), "decrypted": v.Keys != nil, "unfinished": unfinished, "not_checked": unchecked,
		"warnings": append([]string{}, v.Warnings...)}, "%s\n", text)
	if err != nil || ok {
		return err
	} else if len(problems) == 0 {
		return cli.Failf(cli.ExitOther, archivedHint, "archived objects were not checked: %d; the first: %s", len(archived), archived[0])
	}
	hint := "vipkv backup run --full begins new chains"
	if len(found) == 0 {
		hint = "the backups themselves are intact; run vipkv backup index --rebuild"
	} else if v.Keys != nil {
		hint = "if keys do not open, check --keyfile, --key-services and Vault, and remove shredded tenants with " +
			"vipkv backup forget; after damage, " + hint
	}
	return cli.Failf(cli.ExitCorrupt, hint, "the backups have problems: %d", len(problems))
}
