package report

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// An erased user may be in thousands of rows, some of which other nodes have yet to write. So an erasure only stores a mark with
// the user's pseudonym. Readers obey it at once, and scrub.go rewrites the rows.

const (
	erasedPrefix = "report/erased/"
	// Marks count towards no quota. After marksMax for one tenant and day, a process marks everyone instead, which takes one key.
	marksMax = 1000
	everyone = "*"
	// An erasure waits up to markTimeout for its mark. At most marksWaitingMax marks then wait in memory.
	markTimeout     = 500 * time.Millisecond
	marksWaitingMax = 10_000
)

// marks has the erasures of one process.
type marks struct {
	sync.Mutex
	day     int64
	today   map[string]int   // by account
	cleared map[string]int64 // by account: the latest step of today's marks for everyone
	waiting []mark
}

type mark struct {
	account string
	write   *vipkvpb.Mutation
}

// Erase removes a user from a tenant's rows, up to the step that has beforeMs. A tenant in a pool must be able to erase without
// the shared nodes, so a mark that cannot be written now waits in memory.
func (r *Recorder) Erase(ctx context.Context, t proto.TenantID, user string, beforeMs int64) error {
	nowMs := r.cfg.NowMs()
	if !r.cfg.ClusterVersion.Open(version.Guarantees) || stepExpiryMs(beforeMs/stepMs) <= nowMs {
		return nil
	}
	record, err := r.cfg.Records.ByID(ctx, t)
	if err != nil {
		return err
	}
	account, step := accountOf(record.Name, tenant.CustomerOf(record)), beforeMs/stepMs
	count, cleared := r.marks.count(account, nowMs/dayMs)
	if step <= cleared { // or a long replay would write one key for each user again, and fill the queue of all tenants
		return nil
	}
	row := &internalpb.ReportRow{}
	for _, id := range idsOf(record) {
		row.Users = append(row.Users, &internalpb.CallerCounts{Pseudonym: r.cfg.Pseudonym(id, user)})
	}
	if count > marksMax {
		row.Users = []*internalpb.CallerCounts{{Pseudonym: everyone}}
	}
	write, err := put(fmt.Sprintf("%s%s/%09d/%s", erasedPrefix, account, step, row.Users[0].Pseudonym), row, weekDays)
	if err == nil {
		err = r.writeOrQueue(ctx, mark{account, write})
	}
	if err == nil && count > marksMax {
		r.marks.Lock()
		defer r.marks.Unlock()
		r.marks.cleared[account] = max(r.marks.cleared[account], step)
	}
	return err
}

// count counts an erasure. It returns the number of the account's in that day, and the step up to which everyone is marked.
func (m *marks) count(account string, day int64) (today int, cleared int64) {
	m.Lock()
	defer m.Unlock()
	if m.today == nil || m.day != day {
		m.day, m.today, m.cleared = day, map[string]int{}, map[string]int64{}
	}
	m.today[account]++
	return m.today[account], m.cleared[account]
}

func (r *Recorder) writeOrQueue(ctx context.Context, m mark) error {
	r.marks.Lock()
	waiting := len(r.marks.waiting)
	r.marks.Unlock()
	if waiting >= marksWaitingMax {
		return r.writeMarks(ctx, pageTimeout, m)
	}
	if waiting > 0 || r.writeMarks(ctx, markTimeout, m) != nil { // writeDue logs a lasting failure
		r.marks.Lock()
		defer r.marks.Unlock()
		r.marks.waiting = append(r.marks.waiting, m)
	}
	return nil
}

func (r *Recorder) writeMarks(ctx context.Context, timeout time.Duration, list ...mark) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var writes []*vipkvpb.Mutation
	for _, m := range list {
		writes = append(writes, m.write, r.scrubRequest(m.account))
	}
	return r.cfg.Store.Write(ctx, distinct(writes)...)
}

// writeWaitingMarks needs Recorder.turn.
func (r *Recorder) writeWaitingMarks(ctx context.Context) error {
	for written := 0; ; {
		r.marks.Lock()
		r.marks.waiting = slices.Delete(r.marks.waiting, 0, written)
		page := slices.Clone(r.marks.waiting[:min(len(r.marks.waiting), rowsPerPage)])
		r.marks.Unlock()
		if written = len(page); written == 0 {
			return nil
		}
		if err := r.writeMarks(ctx, pageTimeout, page...); err != nil {
			return err
		}
	}
}

// erased has the step of each pseudonym's latest erasure.
type erased map[string]int64

func readErased(ctx context.Context, store usage.Store, account string) (erased, error) {
	all, span := erased{}, tenant.PrefixSpan(erasedPrefix+account+"/")
	return all, scan(ctx, store, span.Start, span.End, func(row storedRow) error {
		for _, user := range row.Users {
			all[user.Pseudonym] = max(all[user.Pseudonym], row.number)
		}
		return nil
	})
}

func (e erased) covers(user *internalpb.CallerCounts, step int64) bool {
	return step <= max(e[user.Pseudonym], e[everyone])
}
