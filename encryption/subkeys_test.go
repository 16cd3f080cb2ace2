package encryption

import (
	"errors"
	"runtime"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
)

const hoursOfYear = 365 * 24

// history returns values that another node has sealed, one in each hour. subkeyAge is that node's Options.SubkeyAge.
func (w *world) history(t testing.TB, tenant proto.TenantID, hours int, subkeyAge time.Duration) (envelopes [][]byte) {
	t.Helper()
	now := w.clock()
	d, err := Unlock(t.Context(), w, w.records[tenant], Options{Now: func() time.Time { return now }, SubkeyAge: subkeyAge})
	if err != nil {
		t.Fatal(err)
	}
	for range hours {
		envelopes, now = append(envelopes, mustSeal(t, d, Meta{}, text(130))), now.Add(time.Hour)
	}
	return envelopes
}

// read opens the envelopes, and returns how many subkeys that has derived.
func (w *world) read(t testing.TB, tenant proto.TenantID, envelopes [][]byte) int {
	t.Helper()
	before := w.ring.SubkeyStats().Derived
	d, err := w.ring.Domain(t.Context(), tenant)
	for i := 0; i < len(envelopes) && err == nil; i++ {
		_, err = d.Open(nil, Meta{}, envelopes[i])
	}
	if err != nil {
		t.Fatal(err)
	}
	return int(w.ring.SubkeyStats().Derived - before)
}

func TestAYearOfValuesDerivesEachSubkeyOnce(t *testing.T) {
	for age, want := range map[time.Duration]int{0: 13, time.Hour: hoursOfYear} {
		w := newWorld(t, 1, nil)
		year := w.history(t, 1, hoursOfYear, age)
		first := w.read(t, 1, year)
		w.set(2*time.Hour, nil, nil) // the keys are loaded again
		if again := w.read(t, 1, year); first != want || again != 0 {
			t.Errorf("SubkeyAge %v: derived %d subkeys and then %d, want %d and 0", age, first, again, want)
		}
	}
}

func TestLargeValuesUseUpASubkeySooner(t *testing.T) {
	for size, want := range map[int]int{sealBytes - 1: 2, 4 * sealBytes: 10, 50 * sealBytes: 20} {
		d := newTestDomain(t, testDomain, Options{SealsPerSubkey: 10})
		for range 10 {
			if _, err := d.Reseal(nil, Meta{}, mustSeal(t, d, Meta{}, noise(size))); err != nil {
				t.Fatal(err)
			}
		}
		if got := len(d.subkeys.keys); got != want {
			t.Errorf("20 values of %d bytes took %d subkeys, want %d", size, got, want)
		}
	}
}

func TestATenantCannotTakeAnothersSubkeys(t *testing.T) {
	const room = 100 * subkeyBytes
	w := newWorld(t, 2, func(c *KeyringConfig) { c.SubkeyBytes = room })
	loud, quiet := w.history(t, 1, 500, time.Hour), w.history(t, 2, 50, time.Hour)
	for _, want := range []int{len(quiet), 0, 0} {
		w.read(t, 1, loud)
		if got := w.read(t, 2, quiet); got != want || w.ring.SubkeyStats().Bytes != room {
			t.Fatalf("the quiet tenant derived %d subkeys, want %d; %+v", got, want, w.ring.SubkeyStats())
		}
	}
}

func TestSubkeyPoolIsBoundedAndFair(t *testing.T) {
	key, err := deriveAEAD(testKey(1), nil, "")
	if err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, func(t *rapid.T) {
		p := &subkeyPool{limit: rapid.IntRange(0, 40).Draw(t, "limit")}
		var caches [5]*subkeyCache
		var sizes [len(caches)]int
		for i := range caches {
			caches[i] = &subkeyCache{pool: p, limit: 1 + 8*i}
		}
		share := max(ownSubkeys, p.limit/len(caches))
		for range 200 {
			i, id := rapid.IntRange(0, len(caches)-1).Draw(t, "cache"), subkeyID{dek: rapid.Uint32Max(60).Draw(t, "id")}
			if c := caches[i]; id.dek == 60 {
				c.close()
				c.add(id, key)
				c.close()
				caches[i], sizes[i] = &subkeyCache{pool: p, limit: c.limit}, 0
			} else if c.add(id, key); c.get(id) == nil {
				t.Fatal("the new subkey is not cached")
			}
			sum := 0
			for i, c := range caches {
				if n := len(c.keys); n > c.limit || n < min(sizes[i], share) {
					t.Fatalf("cache %d went from %d to %d subkeys", i, sizes[i], n)
				}
				sizes[i], sum = len(c.keys), sum+len(c.keys)
			}
			if sum != p.cached || sum > max(p.limit, ownSubkeys*len(caches)) {
				t.Fatalf("the caches have %v subkeys, and the pool counts %d", sizes, p.cached)
			}
		}
	})
}

// Readers keep deriving subkeys while the keys go.
func TestNoSubkeyOutlivesItsKeys(t *testing.T) {
	for name, drop := range map[string]func(*world){
		"shredded": func(w *world) { w.ring.Forget(1) },
		"revoked":  func(w *world) { w.set(2*time.Hour, ErrDenied, nil); _, _ = w.ring.Domain(t.Context(), 1) },
		"expired":  func(w *world) { w.set(25*time.Hour, nil, nil); w.ring.sweep() },
	} {
		w := newWorld(t, 1, func(c *KeyringConfig) { c.SubkeyBytes = 50 * subkeyBytes })
		old := w.history(t, 1, 200, time.Hour)
		w.read(t, 1, old)
		d := w.ring.Held(1)
		var readers sync.WaitGroup
		for range 4 {
			readers.Go(func() {
				for i := range 5 * len(old) {
					if _, err := d.Open(nil, Meta{}, old[i%len(old)]); err != nil && !errors.Is(err, ErrClosed) {
						t.Error(err)
					}
				}
			})
		}
		w.read(t, 1, old)
		drop(w)
		for _, envelope := range old {
			if _, err := d.Open(nil, Meta{}, envelope); !errors.Is(err, ErrClosed) {
				t.Errorf("%s: Open returned %v", name, err)
			}
		}
		if readers.Wait(); w.ring.SubkeyStats().Bytes != 0 {
			t.Errorf("%s: %+v", name, w.ring.SubkeyStats())
		}
	}
}

func TestEvictedDomainLeavesThePool(t *testing.T) {
	w := newWorld(t, 2, func(c *KeyringConfig) { c.TenantsMax = 1 })
	w.read(t, 1, w.history(t, 1, 10, time.Hour))
	w.read(t, 2, nil)
	for began := time.Now(); w.ring.SubkeyStats().Bytes != 0; runtime.GC() {
		if time.Since(began) > time.Minute {
			t.Fatal("its subkeys are still cached")
		}
	}
}

// BenchmarkOpenYear opens a year's values in a scattered order.
func BenchmarkOpenYear(b *testing.B) {
	for _, c := range []struct {
		name      string
		subkeyAge time.Duration
		room      int64
	}{{"one subkey", hoursOfYear * time.Hour, 0}, {"default", 0, 0}, {"hourly", time.Hour, 0}, {"hourly without room", time.Hour, 1}} {
		b.Run(c.name, func(b *testing.B) {
			w := newWorld(b, 1, func(cfg *KeyringConfig) { cfg.SubkeyBytes = c.room })
			year := w.history(b, 1, hoursOfYear, c.subkeyAge)
			w.read(b, 1, year)
			d, buf := w.ring.Held(1), make([]byte, 0, 256)
			b.ReportAllocs()
			for i := 0; b.Loop(); i = (i + 1009) % len(year) {
				if _, err := d.Open(buf, Meta{}, year[i]); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
