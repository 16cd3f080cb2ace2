//go:build linux

package salesday_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// checkResidency requires that the engines of the nodes outside have no row of the shop. So that it proves something,
// the same search must find rows on each node inside.
func (d *day) checkResidency(when string, inside, outside []int) {
	rows := map[int]int{}
	for _, n := range outside {
		if rows[n] = d.rowsOfShop(n); rows[n] > 0 {
			d.report.AddProblem(fmt.Errorf("%s, node %d still has %d rows of the shop", when, n, rows[n]))
		}
	}
	for _, n := range inside {
		if rows[n] = d.rowsOfShop(n); rows[n] == 0 {
			d.report.AddProblem(fmt.Errorf("%s, node %d has no row of the shop", when, n))
		}
	}
	d.figure("rows of the shop in each node's engine, "+when, "%v", fmt.Sprint(rows)[len("map"):])
}

// rowsOfShop counts the shop's rows in a copy of a node's data directory. The node is paused for the copy, which is
// therefore what a crash would have left.
func (d *day) rowsOfShop(node int) (rows int) {
	t, dir := d.t, filepath.Join(d.t.TempDir(), "copy")
	must(t, d.c.Pause(node))
	err := observe.Sleep(t.Context(), 20*time.Millisecond) // the signal takes effect
	must(t, errors.Join(err, os.CopyFS(dir, os.DirFS(d.c.DataDir(node))), d.c.Resume(node)))
	e, err := engine.OpenPebble(dir, engine.Options{})
	must(t, err)
	lower, upper := keys.DataSpan(keys.TenantSpan(tenantID(t, d.watcher.admin, "shop")))
	it, err := e.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	must(t, err)
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		rows++
	}
	must(t, errors.Join(it.Close(), e.Close(), os.RemoveAll(dir)))
	return rows
}
