package size_test

import (
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

var (
	sizes         = flag.String("sizes", "1000000,10000000", "TestHistory: the numbers of messages, each in a store of its own")
	conversations = flag.Int("conversations", 40_000, "TestHistory: the number of conversations")
	sampleSize    = flag.Int("sample", 200_000, "TestHistory: the messages of a second tenant, which is backed up and restored")
	cache         = flag.String("cache", "16MiB", "TestHistory: the setting cache-bytes")
	delay         = flag.Duration("delay", 5*time.Millisecond, "TestHistory: the time that the slow disk adds to each read")
	rows          = flag.String("rows", "", "TestHistory: a regular expression for the measurements; empty: all")
)

const (
	// With shortHistory, garbage collection makes a round each second.
	shortHistory = 15 * time.Second
	// The node's clock is behind by these times while it gets the first messages, gets the others, and collects their garbage.
	createdAgo, filledAgo, settledAgo = 9 * time.Hour, 2 * time.Hour, time.Hour
	sampleLength                      = 100
)

// history is a store with its tenants, and its column of the report.
type history struct {
	*meteredNode
	large, sample, cached chat
	firstsEnd             time.Time // lies between the first message of each conversation and all others
	table                 *measure.Table
	column                int
}

type measurement struct {
	name string
	run  func(*history)
	tune tuning
	// ofSample is true if it does not use the large tenant. It then runs only at the last size.
	ofSample bool
}

func measurements() []measurement {
	return []measurement{
		{"space", (*history).space, tuning{}, false},
		{"cold", (*history).cold, tuning{}, false},
		{"slow", (*history).slow, tuning{}, false},
		{"neighbour", (*history).neighbour, tuning{}, false},
		{"idle", (*history).idle, tuning{history: shortHistory}, false},
		{"retention", (*history).retention, tuning{retentionEvery: retentionEvery}, false},
		{"rotation", (*history).rotation, tuning{}, false},
		{"backup", (*history).backupAge, tuning{}, true},
		{"restore", (*history).restore, tuning{}, true},
	}
}

// TestHistory prints the figures of `make bench CASE=history`. Each measurement has a fresh copy of the loaded store.
func TestHistory(t *testing.T) {
	texts, counts, chosen := begin(t), messageCounts(t), chosenMeasurements(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(4, runtime.GOMAXPROCS(0)))) // as in vipkv start
	table := measure.Table{append([]string{"messages"}, strings.Split(*sizes, ",")...)}
	for i, count := range counts {
		h := &history{table: &table, column: 1 + i,
			large:  chat{tenant: "large", prefix: "room", rooms: *conversations, length: count / *conversations, texts: texts},
			sample: chat{tenant: "sample", prefix: "room", rooms: *sampleSize / sampleLength, length: sampleLength, texts: texts},
			cached: chat{tenant: "cached", prefix: "room", rooms: inboxLength, length: pageLength, texts: texts}}
		dir := dataDir(t, fmt.Sprint("history-", count), texts, *conversations, *sampleSize)
		h.load(t, dir)
		for _, m := range chosen {
			if m.ofSample && i < len(counts)-1 {
				continue
			}
			t.Run(fmt.Sprint(count, "/", m.name), func(t *testing.T) {
				h.with(t, workingCopy(t, dir), m.tune, func() {
					h.awaitQuiet(2 * time.Second)
					m.run(h)
				})
			})
		}
	}
	proctest.Report(t, *reportFile, unchanged("sizes", "conversations", "sample", "cache", "delay", "rows"),
		measure.Report{Commit: measure.CommitOf(*binary), Text: table.String() + "\n" + textsNote()})
}

func messageCounts(t *testing.T) (counts []int) {
	if unit := sampleLength * inboxLength; *conversations <= 0 || *conversations%100 != 0 || *sampleSize <= 0 || *sampleSize%unit != 0 {
		t.Fatalf("-conversations must be a positive multiple of 100, and -sample of %d", unit)
	}
	for text := range strings.SplitSeq(*sizes, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n%*conversations != 0 || n / *conversations < pageLength {
			t.Fatalf("-sizes has %q: give multiples of -conversations, with at least %d messages for each", text, pageLength)
		}
		counts = append(counts, n)
	}
	return counts
}

func chosenMeasurements(t *testing.T) (chosen []measurement) {
	pattern, names := sure(regexp.Compile(*rows))(t), []string{}
	for _, m := range measurements() {
		if names = append(names, m.name); pattern.MatchString(m.name) {
			chosen = append(chosen, m)
		}
	}
	if chosen == nil {
		t.Fatalf("-rows matches none of %s", strings.Join(names, ", "))
	}
	return chosen
}

func (h *history) chats() []*chat { return []*chat{&h.large, &h.sample, &h.cached} }

// with runs the node, with clients of the tenants, while use runs.
func (h *history) with(t *testing.T, dir string, tune tuning, use func()) {
	withNode(t, dir, tune, func(n *meteredNode) {
		h.meteredNode = n
		for _, c := range h.chats() {
			c.Client = tenantClient(t, n.root, c.tenant)
		}
		use()
	})
}

// load completes the store in dir. Afterwards the ids for deduplication have expired, and the garbage is collected.
func (h *history) load(t *testing.T, dir string) {
	defer debug.SetGCPercent(debug.SetGCPercent(200))
	const roomy, forever = "512MiB", 365 * 24 * time.Hour
	once(t, dir, "keyfile", func() { must(t, encryption.CreateKeyfile(filepath.Join(dir, "keyfile"))) })
	h.firstsEnd = once(t, dir, "create", func() {
		h.with(t, dir, tuning{cache: roomy, behind: createdAgo, history: forever}, func() {
			for _, c := range h.chats() {
				id := sure(h.root.Admin().GetTenant(t.Context(), c.tenant))(t).Id
				sure(h.root.Admin().SplitRange(t.Context(), keys.TenantPrefix(proto.TenantID(id))))(t)
				must(t, c.create(t.Context()))
			}
		})
	}).Add(-(createdAgo + filledAgo) / 2)
	once(t, dir, "fill", func() {
		h.with(t, dir, tuning{cache: roomy, behind: filledAgo, history: forever}, func() {
			for _, c := range slices.Backward(h.chats()) {
				must(t, c.fill(t.Context()))
			}
		})
	})
	once(t, dir, "settle", func() {
		h.with(t, dir, tuning{cache: roomy, behind: settledAgo, history: shortHistory, unpaced: true}, func() {
			h.awaitQuiet(shortHistory + 5*time.Second)
		})
	})
}

// reportf sets this store's cell in a row of the report.
func (h *history) reportf(row, format string, args ...any) {
	h.t.Helper()
	i := slices.IndexFunc(*h.table, func(cells []string) bool { return cells[0] == row })
	if i < 0 {
		i, *h.table = len(*h.table), append(*h.table, make([]string, len((*h.table)[0])))
	}
	cells := (*h.table)[i]
	cells[0], cells[h.column] = row, fmt.Sprintf(format, args...)
	h.t.Logf("%s: %s", row, cells[h.column])
}
