package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// catalogTimeout bounds the reading of a destination, which is slow if it has no index. No page waits for that long.
const catalogTimeout = 5 * time.Minute

// coverage says to which moments tenants can be restored. The cluster knows each job's last run. Only the destination knows
// the earlier ones, because they are pruned without the cluster.
type coverage struct {
	jobs     *vipkvpb.ListBackupsResponse // may be nil
	err      error
	catalogs map[string]catalog // by destination
	notice   string             // why a destination could not be read
}

// catalog is what a destination has of each tenant, by key domain.
type catalog map[uint64]storedTenant

type storedTenant struct {
	windows []archive.Window // the oldest first; not empty
	bytes   int64
}

func (s *source) coverage(ctx context.Context) coverage {
	c := coverage{catalogs: map[string]catalog{}}
	c.jobs, c.err = s.backups(ctx)
	archives, lastRunMs := map[string]*archive.Archive{}, int64(0)
	if a := s.cfg.Backups; a != nil {
		archives[a.Place()] = a
	}
	for _, j := range c.jobs.GetJobs() {
		lastRunMs = max(lastRunMs, j.LastRunMs)
		if path, ok := strings.CutPrefix(j.Destination, "dir:"); ok && archives[j.Destination] == nil && isDirectory(path) {
			if dir, err := store.Open(ctx, j.Destination, store.Options{}); err == nil { // otherwise it counts as remote
				archives[j.Destination] = archive.New(dir)
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, pollInterval)
	defer cancel()
	for place, a := range archives {
		all, err := fetch(ctx, &s.cache, fmt.Sprint("catalog ", lastRunMs, place), func(ctx context.Context, _ catalog) (catalog, time.Duration, error) {
			began := time.Now()
			all, err := readCatalog(context.WithoutCancel(ctx), a)
			return all, 30*time.Second + 20*time.Since(began), err
		})
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			c.notice = "Still reading " + place + "."
		case err != nil:
			c.notice = fmt.Sprintf("Cannot read %s: %v", place, err)
		default:
			c.catalogs[place] = all
		}
	}
	return c
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func readCatalog(ctx context.Context, a *archive.Archive) (catalog, error) {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	read, err := a.Overview(ctx)
	if err != nil {
		return nil, err
	}
	all := catalog{}
	for _, t := range read.Tenants {
		if windows := t.Windows(); len(windows) > 0 && !t.Forgotten && !t.Forgetting {
			all[t.Domain] = storedTenant{windows, t.Bytes}
		}
	}
	return all, nil
}

// tenantBackup is the newest backup of a tenant.
type tenantBackup struct {
	state      cell // its Value grows with the risk
	from, size cell
	toMs       int64 // 0: there is none
	job        string
}

func (c coverage) of(t *vipkvpb.Tenant) (b tenantBackup) {
	included, failed := false, false
	sinceMs := t.CreatedMs // a run before a replacement had the other tenant under this name
	for _, s := range t.Successions {
		sinceMs = max(sinceMs, proto.Timestamp(s.At).Physical())
	}
	jobAt := map[string]string{}
	for _, j := range c.jobs.GetJobs() {
		if len(j.Tenants) > 0 && !slices.Contains(j.Tenants, t.Name) {
			continue
		}
		lastMs, leftOut := j.LastRunMs, slices.ContainsFunc(j.Failed, func(f *vipkvpb.BackupFailure) bool { return f.Id == t.Id })
		if leftOut || int(j.FailedCount) > len(j.Failed) {
			lastMs = j.RestorableMs
		}
		included, failed, jobAt[j.Destination] = true, failed || leftOut, j.Name
		if _, read := c.catalogs[j.Destination]; !read && lastMs >= sinceMs && lastMs > b.toMs {
			b = tenantBackup{toMs: lastMs, job: j.Name, from: cell{Text: "not known here", Style: "none", Sub: "see vipkv console --backups"}}
		}
	}
	for place, all := range c.catalogs {
		stored, ok := all[t.DomainId]
		if !ok || stored.windows[len(stored.windows)-1].Last.Physical() < b.toMs {
			continue
		}
		w := stored.windows[len(stored.windows)-1]
		b = tenantBackup{from: timeCell(w.First.Physical()), toMs: w.Last.Physical(), size: number(float64(stored.bytes), size), job: cmp.Or(jobAt[place], place)}
		if earlier := len(stored.windows) - 1; earlier > 0 {
			b.from.Sub = "after a gap; " + counted(earlier, "earlier window")
		}
	}
	risk := 0.0
	switch b.state = badge("backed up", good); {
	case !included:
		b.state, risk = badge("in no job", bad), 3
	case failed:
		b.state, risk = badge("left out of the last run", bad), 2
	case b.toMs == 0:
		b.state, risk = badge("no backup yet", warn), 1
	}
	b.state.Value = &risk
	return b
}
