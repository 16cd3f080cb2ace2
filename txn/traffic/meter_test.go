package traffic

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

type testMeter struct {
	*Meter
	now time.Duration
}

func newTestMeter() *testMeter {
	m := &testMeter{}
	m.Meter = New(func() time.Duration { return m.now })
	return m
}

func leadsAll(proto.RangeID, uint64) bool { return true }

func plain(i int) []byte { return keys.Plain(7, fmt.Appendf(nil, "%06d", i)) }

// interval counts 20,000 puts on range 2 in 10 s.
func (m *testMeter) interval(key func(i int) []byte) *vipkvpb.RangeLoad {
	for i := range 20_000 {
		m.Count(&Command{Range: 2, Epoch: 1, Key: key(i), Write: true, Bytes: 100, Work: 1})
	}
	m.now += 10 * time.Second
	ranges, _ := m.Collect(leadsAll)
	return ranges[0]
}

func TestRates(t *testing.T) {
	m := newTestMeter()
	for range 100 {
		m.Count(&Command{Range: 2, Epoch: 1, Key: plain(1), Bytes: 30, Work: 0.2})
		m.Count(&Command{Range: 4, Epoch: 1, Key: plain(1), Work: 1}) // led by another store by now
		m.CountFollowerRead(0.2)
	}
	m.Count(&Command{Range: 3, Epoch: 1, Key: plain(1), Write: true, Work: 1})
	for range 50 {
		m.Count(&Command{Range: 2, Epoch: 1, Key: plain(1), Write: true, Bytes: 100, Work: 1})
	}
	m.now += 10 * time.Second
	ranges, other := m.Collect(func(id proto.RangeID, _ uint64) bool { return id != 4 })
	l := ranges[0]
	got := []float64{l.Reads, l.ReadBytes, l.ReadLoad, l.Writes, l.WrittenBytes, l.WriteLoad, other}
	if want := []float64{10, 300, 2, 5, 500, 5, 2.1}; len(ranges) != 1 || !slices.Equal(got, want) {
		t.Fatalf("%d ranges with %v, want one with %v", len(ranges), got, want)
	}
	for _, want := range []int{1, 0} {
		m.now += 10 * time.Second
		if ranges, _ = m.Collect(leadsAll); len(ranges) != want || want == 1 && total(ranges[0]) != 0 {
			t.Fatalf("an idle range must be listed once: %v", ranges)
		}
	}
}

func TestSplitRestartsTheCount(t *testing.T) {
	m := newTestMeter()
	m.interval(func(i int) []byte { return plain(i % 1000) })
	m.now += 8 * time.Second
	for range 120 {
		m.Count(&Command{Range: 2, Epoch: 2, Key: plain(1), Work: 1})
		m.Count(&Command{Range: 2, Epoch: 1, Key: plain(1), Work: 1})
	}
	if cuts := m.SplitKeys(2, 1, 2); cuts != nil {
		t.Errorf("keys for the old version: %q", cuts)
	}
	m.now += 2 * time.Second
	if ranges, _ := m.Collect(leadsAll); len(ranges) != 0 {
		t.Errorf("reported after 2 s: %v", ranges)
	}
	m.now += 10 * time.Second
	if ranges, _ := m.Collect(leadsAll); ranges[0].ReadLoad != 10 || ranges[0].EpochVersion != 2 {
		t.Errorf("after the split: %v", ranges)
	}
}

func TestShapes(t *testing.T) {
	name := []byte("chat\x00\x01")
	for _, c := range []struct {
		name  string
		key   func(i int) []byte
		shape vipkvpb.LoadShape
		hot   string
		share float64
	}{
		{"keys in turn", func(i int) []byte { return plain(i % 64) }, vipkvpb.LoadShape_LOAD_SHAPE_SPREAD, "", 0},
		{"ascending", plain, vipkvpb.LoadShape_LOAD_SHAPE_SEQUENTIAL, "", 0},
		{"descending", func(i int) []byte { return plain(50_000 - i) }, vipkvpb.LoadShape_LOAD_SHAPE_SEQUENTIAL, "", 0},
		{"one key", func(int) []byte { return plain(5) }, vipkvpb.LoadShape_LOAD_SHAPE_SINGLE, "000005", 1},
		{"half on one key", func(i int) []byte { return plain(i % 2 * (i % 1000)) },
			vipkvpb.LoadShape_LOAD_SHAPE_SPREAD, "000000", 0.5},
		{"one stream", func(i int) []byte {
			return [][]byte{keys.StreamHead(7, name), keys.StreamRecord(7, name, uint64(i))}[i%2]
		}, vipkvpb.LoadShape_LOAD_SHAPE_SINGLE, string(name), 1},
	} {
		m := newTestMeter()
		for range 3 {
			l := m.interval(c.key)
			if h := l.HotSpot; l.Shape != c.shape || string(h.GetName()) != c.hot || math.Abs(h.GetShare()-c.share) > 0.1 ||
				h != nil && (h.TenantId != 7 || h.Stream != (c.name == "one stream")) {
				t.Errorf("%s: %v", c.name, l)
			}
			if cuts := m.SplitKeys(2, 1, 4); (len(cuts) > 0) != (c.shape == vipkvpb.LoadShape_LOAD_SHAPE_SPREAD) {
				t.Errorf("%s: split at %q", c.name, cuts)
			}
		}
	}
}

func TestTransactionsJoinTheHalvesOfARange(t *testing.T) {
	for _, c := range []struct {
		name            string
		distance, every int // each nth command is a transaction, whose keys are at most so far apart
		shape           vipkvpb.LoadShape
	}{
		{"between any keys", 1000, 1, vipkvpb.LoadShape_LOAD_SHAPE_JOINED},
		{"between neighbours", 5, 1, vipkvpb.LoadShape_LOAD_SHAPE_SPREAD},
		{"rare", 1000, 10, vipkvpb.LoadShape_LOAD_SHAPE_SPREAD},
	} {
		m, r := newTestMeter(), rand.New(rand.NewPCG(1, 2))
		for range 3 {
			for i := range 20_000 {
				from := r.IntN(1000)
				to := (from + r.IntN(c.distance)) % 1000
				cmd := Command{Range: 2, Epoch: 1, Key: plain(from), Write: true, Work: 1}
				if i%c.every == 0 {
					cmd.Low, cmd.High = plain(min(from, to)), plain(max(from, to))
				}
				m.Count(&cmd)
			}
			m.now += 10 * time.Second
			if ranges, _ := m.Collect(leadsAll); ranges[0].Shape != c.shape || len(m.SplitKeys(2, 1, 2)) != 1 {
				t.Errorf("%s: %v, with the cuts %q", c.name, ranges[0], m.SplitKeys(2, 1, 2))
			}
		}
	}
}

func TestSplitKeysDivideTheLoad(t *testing.T) {
	m := newTestMeter()
	m.interval(func(i int) []byte { return plain(i * 7919 % 1000) })
	cuts := m.SplitKeys(2, 1, 4)
	if len(cuts) != 3 {
		t.Fatalf("cuts %q", cuts)
	}
	for i, want := range []int{750, 500, 250} {
		if bytes.Compare(cuts[i], plain(want-80)) < 0 || bytes.Compare(cuts[i], plain(want+80)) > 0 {
			t.Errorf("cut %q, want one near %d", cuts[i], want)
		}
	}
	m.interval(func(i int) []byte { return plain([]int{500, i * 7919 % 1000}[i%2]) })
	if cuts = m.SplitKeys(2, 1, 5); !slices.ContainsFunc(cuts, func(k []byte) bool { return bytes.Equal(k, plain(500)) }) {
		t.Errorf("no piece begins at the hot key: %q", cuts)
	}
}

func BenchmarkCount(b *testing.B) {
	m, key := newTestMeter(), plain(1)
	b.ReportAllocs()
	for b.Loop() {
		m.Count(&Command{Range: 1000, Epoch: 1, Key: key, Bytes: 256, Work: 0.2})
	}
}
