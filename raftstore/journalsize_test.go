package raftstore_test

import (
	"crypto/rand"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// The data stays far below the size of a split, and the journal grows to several times that size.
func TestJournalCountsTowardsTheSizeOfItsRange(t *testing.T) {
	engines(t, func(t *testing.T, o raftstoretest.Options) {
		const splitBytes, writes, valueBytes = 512 << 10, 64, 32 << 10
		o.Config = func(cfg *raftstore.Config) { cfg.SplitBytes = splitBytes }
		c := three(t, o)
		for i := range 8 {
			c.MustPut(raftstoretest.Key(fmt.Sprint("a", i)), nil)
		}
		propose := func(key []byte, command func(*replica.Status) *internalpb.Command) {
			c.WaitNil("a command is applied", func() error {
				s, st := c.Leader(func(st *replica.Status) bool { return raftstoretest.Contains(st.Descriptor, key) })
				if s == nil {
					return fmt.Errorf("%q has no leader", key)
				}
				return s.Propose(t.Context(), st.Range, command(st))
			})
		}
		reported := map[uint64]uint64{} // by range, as the placement driver would know them
		sizes := func() (sum, largest uint64) {
			time.Sleep(6 * time.Second)
			synctest.Wait()
			for _, n := range c.Nodes() {
				report, err := n.Store().Report(t.Context(), 1<<30, true)
				if err != nil {
					t.Fatal(err)
				}
				for _, r := range report.Led {
					reported[r.Desc.RangeId] = r.Bytes
				}
			}
			for _, bytes := range reported {
				sum, largest = sum+bytes, max(largest, bytes)
			}
			return sum, largest
		}

		key, value := raftstoretest.Key("x"), make([]byte, valueBytes)
		for i := range uint64(writes) {
			_, _ = rand.Read(value)
			propose(key, func(st *replica.Status) *internalpb.Command {
				cmd := raftstoretest.WriteCommand(st.Descriptor, st.Term, key, value)
				cmd.GetWrite().JournalAt, cmd.GetWrite().DeltaBytes = 1<<40+i, 0 // after those of MustPut
				return cmd
			})
			if i%4 == 3 {
				sizes()
			}
		}
		if sum, largest := sizes(); sum < writes*valueBytes*9/10 || largest > splitBytes*3/2 || len(ranges(c)) > 8 {
			t.Fatalf("the ranges have these sizes: %v", reported)
		}

		for _, d := range ranges(c)[1:] {
			var trim storage.Batch
			anchor := keys.Anchor(1, d.Start)
			trim.DeleteRange(keys.Journal(anchor, keys.NewestVersion), keys.Journal(anchor, 0))
			propose(anchor, func(st *replica.Status) *internalpb.Command {
				return &internalpb.Command{EpochVersion: st.Descriptor.Epoch.Version, EvalTerm: st.Term,
					Kind: &internalpb.Command_Journal{Journal: trim.Bytes()}}
			})
		}
		if sum, _ := sizes(); sum > valueBytes {
			t.Errorf("after the trim, the ranges have these sizes: %v", reported)
		}
	})
}

// A journal for a single key cannot be divided. Once it is trimmed, its size no longer delays the split of new data.
func TestRangeSplitsAgainAfterAJournalForOneKey(t *testing.T) {
	engines(t, func(t *testing.T, o raftstoretest.Options) {
		const splitBytes, valueBytes = 256 << 10, 32 << 10
		o.Config = func(cfg *raftstore.Config) { cfg.SplitBytes = splitBytes }
		c := three(t, o)
		key, value := raftstoretest.Key("x"), make([]byte, valueBytes)
		propose := func(command func(*replica.Status) *internalpb.Command) {
			c.WaitNil("a command is applied", func() error {
				s, st := c.Leader(func(st *replica.Status) bool { return raftstoretest.Contains(st.Descriptor, key) })
				if s == nil {
					return fmt.Errorf("%q has no leader", key)
				}
				return s.Propose(t.Context(), st.Range, command(st))
			})
		}
		for i := range uint64(48) {
			propose(func(st *replica.Status) *internalpb.Command {
				cmd := raftstoretest.WriteCommand(st.Descriptor, st.Term, key, value)
				cmd.GetWrite().JournalAt, cmd.GetWrite().DeltaBytes = 1<<40+i, 0
				return cmd
			})
			if i%16 == 15 {
				time.Sleep(15 * time.Second)
			}
		}
		propose(func(st *replica.Status) *internalpb.Command {
			var trim storage.Batch
			anchor := keys.Anchor(1, st.Descriptor.Start)
			trim.DeleteRange(keys.Journal(anchor, keys.NewestVersion), keys.Journal(anchor, 0))
			return &internalpb.Command{EpochVersion: st.Descriptor.Epoch.Version, EvalTerm: st.Term,
				Kind: &internalpb.Command_Journal{Journal: trim.Bytes()}}
		})
		time.Sleep(15 * time.Second)
		before := len(ranges(c))
		for i := range 2 * splitBytes / valueBytes {
			c.MustPut(raftstoretest.Key(fmt.Sprint("y", i)), value)
		}
		if time.Sleep(15 * time.Second); len(ranges(c)) == before {
			t.Error("a range with twice the size of a split stays whole")
		}
	})
}
