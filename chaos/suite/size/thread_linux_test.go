package size_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
)

const (
	threadRoom, threadUser = "room", "reader"
	threadRoot             = 1
	threadReplies          = 20
	laterMessages          = 100_000
	warmCalls, coldCalls   = 51, 5
)

// threadCall is a read of the room, and the numbers of records and of the root's replies that it must return.
type threadCall struct {
	name             string
	options          client.HistoryOptions
	records, replies int
}

// TestThread times the reads of a room whose first message has a few replies, which are spread evenly among many later messages.
func TestThread(t *testing.T) {
	texts, dir, tune := begin(t), t.TempDir(), tuning{cache: "256MiB"}
	must(t, encryption.CreateKeyfile(filepath.Join(dir, "keyfile")))
	withNode(t, dir, tune, func(n *meteredNode) { loadThread(t, tenantClient(t, n.root, "forum"), texts) })
	calls := []threadCall{
		{"the thread", client.HistoryOptions{Filter: client.HistoryFilter{Label: client.ThreadLabel(threadRoot)}}, threadReplies, 0},
		{"50 messages from its root on", client.HistoryOptions{Limit: 50}, 50, 0},
		{"the same, with their numbers of replies",
			client.HistoryOptions{Limit: 50, Replies: true, Filter: client.HistoryFilter{HideReplies: true}}, 50, threadReplies},
		{"a page of a filter that finds nothing", client.HistoryOptions{Filter: client.HistoryFilter{Label: "absent"}}, 0, 0},
	}
	warm := make([][]time.Duration, len(calls))
	withNode(t, dir, tune, func(n *meteredNode) { // this start also turns the log into tables
		c := tenantClient(t, n.root, "forum")
		for i, call := range calls {
			for range warmCalls {
				warm[i] = append(warm[i], call.time(t, c))
			}
		}
	})
	report := "| read | warm, ms | cold, ms | cold, reads of the disk | cold, kB read |\n|---|---|---|---|---|\n"
	for i, call := range calls {
		var cold []time.Duration
		var w work
		for range coldCalls {
			withNode(t, dir, tune, func(n *meteredNode) {
				c := tenantClient(t, n.root, "forum")
				must(t, failure(c.Head(t.Context(), threadRoom))) // waits for the range's leader
				evict(t, dir)
				w = n.during(func() { cold = append(cold, call.time(t, c)) })
			})
		}
		report += fmt.Sprintf("| %s | %.1f | %.1f | %.0f | %.0f |\n", call.name, medianMs(warm[i]), medianMs(cold), w.reads, w.bytes/1000)
	}
	report += fmt.Sprintf("\nThe thread has %d replies among %d later messages. Times are medians. %s", threadReplies, laterMessages, textsNote())
	proctest.Report(t, *reportFile, true, measure.Report{Commit: measure.CommitOf(*binary), Text: report})
}

func loadThread(t *testing.T, c *client.Client, texts [][]byte) {
	const batch = 1000
	must(t, failure(c.SetMembers(t.Context(), threadRoom, client.MemberChanges{Set: []client.Member{{User: threadUser}}, Record: &client.Record{}})))
	for n := 0; n < laterMessages; {
		records := make([]client.Record, batch)
		for i := range records {
			records[i] = client.Record{Sender: threadUser, ClientID: fmt.Sprint("message-", n), Body: texts[n%len(texts)]}
			n++
		}
		if n%(laterMessages/threadReplies) == 0 {
			records = append(records, client.Record{Sender: threadUser, Body: texts[0], Quiet: true, Labels: []string{client.ThreadLabel(threadRoot)}})
		}
		must(t, failure(c.Import(t.Context(), threadRoom, records, client.AppendOptions{})))
	}
}

// time makes the call, and checks its answer.
func (call threadCall) time(t *testing.T, c *client.Client) time.Duration {
	began := time.Now()
	page := sure(c.HistoryPage(t.Context(), threadRoom, threadUser, call.options))(t)
	took := time.Since(began)
	if len(page.Records) != call.records || page.Thread(threadRoot).Replies != call.replies {
		t.Fatalf("%s: got %d records and the threads %v", call.name, len(page.Records), page.Threads)
	}
	return took
}

// evict removes the files below dir from the page cache. A running node may delete some meanwhile.
func evict(t *testing.T, dir string) {
	eachFile(t, dir, func(path string, _ int64) {
		if f, err := os.Open(path); !errors.Is(err, os.ErrNotExist) {
			must(t, err)
			must(t, errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()))
		}
	})
}

func medianMs(times []time.Duration) float64 {
	slices.Sort(times)
	return times[len(times)/2].Seconds() * 1000
}
