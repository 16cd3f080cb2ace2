package replica

import (
	"fmt"
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Each range that had been written to kept up to 256 KiB of its log in memory for ever. All ranges share one limit, the
// entries that were applied longest ago go first, and a range that is idle keeps nothing.
func TestIdleRangesGiveUpTheirCachedLogs(t *testing.T) {
	const ranges, value = 20, 1000
	cryptotest.SetGlobalRandom(t, 1)
	w := newWorld()
	w.cfg.CacheBytesMax = 4 * value
	s := w.addStore(1)
	for id := 2; id < 2+ranges; id++ {
		d := &internalpb.Descriptor{RangeId: uint64(id), NextReplicaId: 2,
			Epoch: &internalpb.Epoch{Version: 1, Conf: 1},
			Start: testKey(fmt.Sprintf("%02d", id)), End: testKey(fmt.Sprintf("%02d", id+1)),
			Replicas: []*internalpb.Replica{{StoreId: 1, ReplicaId: 1}}}
		if err := w.bootstrap(d); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.boot(); err != nil {
		t.Fatal(err)
	}
	cached := func() (bytes int) {
		for _, c := range s.cores {
			sum := 0
			for _, r := range c.replicas {
				sum += entriesBytes(r.log.cache)
			}
			if sum != c.cache.bytes {
				t.Fatalf("the caches hold %d bytes, %d are accounted for", sum, c.cache.bytes)
			}
			if c.unsyncedBytes != 0 {
				t.Fatalf("%d unsynced bytes at rest", c.unsyncedBytes)
			}
			bytes += sum
		}
		return bytes
	}
	for id := proto.RangeID(2); id < 2+ranges; id++ {
		s.core(id).Campaign(id)
		w.stabilize()
		for range 3 {
			var b storage.Batch
			b.Set(keys.Data(testKey(fmt.Sprintf("%02d", id))), []byte(strings.Repeat("v", value)))
			st := s.status[id]
			w.next++
			s.core(id).Propose(id, w.next, &internalpb.Command{EvalTerm: st.Term, EpochVersion: 1,
				Kind: &internalpb.Command_Write{Write: &internalpb.WriteCommand{
					Tenant: testTenant, Batch: b.Bytes()}}})
			w.stabilize()
		}
		if n := cached(); n > len(s.cores)*w.cfg.CacheBytesMax {
			t.Fatalf("%d bytes of logs are cached after writes to range %d", n, id)
		}
	}
	if strings.Count(w.out.String(), ": applied") != 3*ranges {
		t.Fatal(w.out.String())
	}
	if cached() == 0 {
		t.Fatal("nothing is cached right after a write")
	}
	for range cacheIdleTicks {
		for _, c := range s.cores {
			c.Tick()
		}
		w.stabilize()
	}
	if n := cached(); n != 0 {
		t.Errorf("idle ranges hold %d bytes of their logs", n)
	}
}
