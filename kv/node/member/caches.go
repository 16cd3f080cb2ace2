package member

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/rowcache"
)

// largeCacheBytes is the size beyond which pages leave half of a cache to the blocks, instead of a quarter. Such a cache
// goes with a large store, whose indexes and filters take gigabytes.
const largeCacheBytes = 4 << 30

// shareCache divides Config.CacheBytes. The executor's caches may take seven eighths in all. The engine's block cache
// has the rest, and whatever they do not use.
func (m *Member) shareCache(c *txn.Config) {
	if total := m.cfg.CacheBytes; total > 0 {
		c.StreamBytes, c.NewestBytes, c.SmallWindowBytes = total/8*5, total/8, total/8
		c.PageBytes = total/2 + min(total, largeCacheBytes)/4
		c.CacheGrown = m.cfg.Engine.ShrinkCache
		c.PushBytes = min(c.PushBytes, int(total)) // not a cache, but a small node should hold little
	}
}

// registerCaches adds the metrics of the executor's caches. A command that hits them does not read the store.
func (m *Member) registerCaches(r prometheus.Registerer) {
	for _, c := range []struct {
		name                string
		stats               func(*txn.Executor) rowcache.Stats
		hits, misses, bytes string
	}{
		{"newest", (*txn.Executor).NewestStats,
			"Gets that were answered from the cache of newest versions.",
			"Gets that missed the cache of newest versions and read the store.",
			"Memory used by the cache of newest versions."},
		{"stream_cache", (*txn.Executor).StreamStats,
			"Lookups of heads, members, cursors and inboxes that were answered from memory.",
			"Lookups of heads, members, cursors and inboxes that read the store.",
			"Memory used by the cache of heads, members, cursors and inboxes."},
		{"page_cache", (*txn.Executor).PageStats,
			"Reads of a stream's latest records that found a page of the stream in memory.",
			"Reads of a stream's latest records that found no page of the stream in memory.",
			"Memory used by the cache of latest pages."},
		{"id_cache", (*txn.Executor).WindowStats,
			"Writes to streams that found the stream's recent ids in memory.",
			"Writes to streams that did not find the stream's recent ids in memory.",
			"Memory used by the cache of recent client ids and request ids."},
	} {
		name := "vipkv_" + c.name
		r.MustRegister(
			prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name + "_hits_total", Help: c.hits},
				func() float64 { return float64(c.stats(m.executor).Hits) }),
			prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name + "_misses_total", Help: c.misses},
				func() float64 { return float64(c.stats(m.executor).Misses) }),
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name + "_bytes", Help: c.bytes},
				func() float64 { return float64(c.stats(m.executor).Bytes) }))
	}
}
