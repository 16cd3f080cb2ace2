package report

import (
	"context"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// readsMax bounds the reports that a node makes at a time for operators, and those for all tenants together.
const readsMax = 2

// Gather calls Recorder.Unwritten on all nodes, and merges their rows. all is false if a node did not answer.
type Gather func(context.Context, *internalpb.UnwrittenReportsRequest) (rows map[string]*internalpb.ReportRow, all bool)

// Reader makes reports. It is safe for concurrent use.
type Reader struct {
	cfg      Config
	gather   Gather
	byTenant *wait.Turns[proto.TenantID] // keeps one tenant from filling the queue of byOwner
	byOwner  *wait.Turns[bool]           // by whether the caller is the tenant
}

// NewReader returns a Reader.
func NewReader(cfg Config, gather Gather) *Reader {
	return &Reader{cfg, gather, wait.NewTurns[proto.TenantID](1, nil), wait.NewTurns[bool](readsMax, nil)}
}

// Read returns a report for an operator. It has no names of users or streams.
func (r *Reader) Read(ctx context.Context, name string, period *vipkvpb.ReportPeriod) (*vipkvpb.TenantReport, error) {
	record, err := r.cfg.Records.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	return r.read(ctx, record, period, nil)
}

// ReadOwn returns a report for a caller who may read all of the tenant's data.
func (r *Reader) ReadOwn(ctx context.Context, t proto.TenantID, period *vipkvpb.ReportPeriod) (*vipkvpb.TenantReport, error) {
	if err := r.byTenant.Acquire(ctx, t); err != nil {
		return nil, err
	}
	defer r.byTenant.Release(t)
	record, err := r.cfg.Records.ByID(ctx, t)
	if err != nil {
		return nil, err
	}
	sealer, err := r.cfg.SealerFor(ctx, t)
	if err != nil {
		return nil, err
	}
	report, err := r.read(ctx, record, period, sealer)
	if err != nil {
		return nil, err
	}
	if err := r.hideErased(ctx, t, report.Users); err != nil {
		return nil, err
	}
	return report, nil
}

func (r *Reader) read(
	ctx context.Context, record *internalpb.TenantRecord, req *vipkvpb.ReportPeriod, sealer mvcc.Sealer,
) (*vipkvpb.TenantReport, error) {
	if err := r.cfg.ClusterVersion.Require(version.Guarantees, "a tenant's report"); err != nil {
		return nil, err
	}
	if err := r.byOwner.Acquire(ctx, sealer != nil); err != nil {
		return nil, err
	}
	defer r.byOwner.Release(sealer != nil)

	account := accountOf(record.Name, tenant.CustomerOf(record))
	copied, err := readCopied(ctx, r.cfg.Store, account)
	if err != nil {
		return nil, fmt.Errorf("read the restored days of tenant %s: %w", record.Name, err)
	}
	p, err := r.periodFor(ctx, record, req, copied)
	if err != nil {
		return nil, err
	}
	// The nodes are asked first, so that a row that they write meanwhile is not missed.
	unwritten, all := r.gather(ctx, &internalpb.UnwrittenReportsRequest{Account: account})
	if len(copied) == 0 {
		if p, err = r.cutToRecords(ctx, p, unwritten); err != nil {
			return nil, err
		}
	}
	own, cluster := newSum(account, p), newSum(clusterAccount, p)
	for _, s := range []*sum{cluster, own} {
		if err := s.load(ctx, r.cfg, unwritten, cluster.summed); err != nil {
			return nil, fmt.Errorf("read the report of tenant %s: %w", record.Name, err)
		}
	}
	if err := addSpared(ctx, r.cfg.Store, p, idsOf(record), cluster.verdicts); err != nil {
		return nil, fmt.Errorf("read the outages for the report of tenant %s: %w", record.Name, err)
	}
	if len(copied) > 0 {
		recordsFromMs, err := r.firstRecordMs(ctx, p.nowMs, unwritten)
		if err == nil {
			err = copied.addTo(ctx, r.cfg.Store, own, cluster, recordsFromMs)
		}
		if err != nil {
			return nil, fmt.Errorf("read the restored days of tenant %s: %w", record.Name, err)
		}
	}
	report := &vipkvpb.TenantReport{Tenant: record.Name, ReservedUnitsPerSecond: record.Quota.GetReservedUnitsPerSecond(),
		Period: &vipkvpb.ReportPeriod{FromMs: p.fromMs, ToMs: p.toMs, StepMs: p.stepMs}, Incomplete: !all && p.inWeek(p.toMs),
		Total: own.total.step(p.fromMs), Operations: own.total.byOperation(), SlowCalls: own.total.slow, SlowPhases: own.total.slowPhases(),
		Users: own.users.top(sealer), Conversations: own.streams.top(sealer)}
	for i := range own.steps {
		report.Steps = append(report.Steps, own.steps[i].step((p.fromMs/p.stepMs+int64(i))*p.stepMs))
	}
	addAvailability(report, p, own.verdicts, cluster.verdicts)
	return report, nil
}

// periodFor returns the period of a request. A restored tenant's report begins with its first copied day.
func (r *Reader) periodFor(ctx context.Context, record *internalpb.TenantRecord, req *vipkvpb.ReportPeriod, copied copiedDays) (period, error) {
	if len(copied) > 0 {
		return periodOf(req, copied.beganMs(), r.cfg.NowMs(), copied[len(copied)-1].number+1)
	}
	createdMs, err := r.customerSince(ctx, record)
	if err != nil {
		return period{}, err
	}
	return periodOf(req, createdMs, r.cfg.NowMs(), 0)
}

// customerSince returns when the customer's first tenant was created, or 0 if that is no longer known.
func (r *Reader) customerSince(ctx context.Context, record *internalpb.TenantRecord) (int64, error) {
	first := tenant.CustomerOf(record)
	if first == record.Id {
		return record.CreatedMs, nil
	}
	for _, s := range record.Successions {
		if s.PredecessorId == first || s.SuccessorId == first {
			earlier, err := r.cfg.Records.ByID(ctx, proto.TenantID(first))
			if _, gone := errors.AsType[*tenant.NotFoundError](err); !gone {
				return earlier.GetCreatedMs(), err
			}
		}
	}
	return 0, nil
}

// sum adds up the rows of one account in a period.
type sum struct {
	account        string
	period         period
	total          counts
	steps          []counts            // of the report
	verdicts       map[int64]*verdicts // by day
	summed         map[int64]bool      // the days whose own rows were used
	users, streams callerSums
	erased         erased
}

func newSum(account string, p period) *sum {
	return &sum{account: account, period: p, steps: make([]counts, p.index(p.toMs-1)+1), verdicts: map[int64]*verdicts{},
		summed: map[int64]bool{}, users: callerSums{}, streams: callerSums{}}
}

// load reads the rows. It skips the steps of the days in complete, whose own rows are all written (I5).
func (s *sum) load(ctx context.Context, cfg Config, unwritten map[string]*internalpb.ReportRow, complete map[int64]bool) (err error) {
	p := s.period
	if !p.inWeek(p.fromMs) {
		err = scan(ctx, cfg.Store, dayKey(s.account, p.fromMs/dayMs), dayKey(s.account, p.toMs/dayMs), func(row storedRow) error {
			s.addDay(row)
			return nil
		})
	} else if s.account != clusterAccount {
		s.erased, err = readErased(ctx, cfg.Store, s.account)
	}
	for day := p.fromMs / dayMs; day*dayMs < p.toMs && err == nil; day++ {
		if p.inWeek(day*dayMs) && !s.summed[day] && !complete[day] {
			if err = cfg.Yield(ctx); err == nil {
				err = s.loadSteps(ctx, cfg.Store, day, unwritten)
			}
		}
	}
	return err
}

func (s *sum) addDay(row storedRow) {
	s.total.addRow(row)
	s.steps[s.period.index(row.number*dayMs)].addRow(row)
	s.summed[row.number], s.verdicts[row.number] = true, verdictsOf(row)
}

func (s *sum) loadSteps(ctx context.Context, store usage.Store, day int64, unwritten map[string]*internalpb.ReportRow) error {
	p, slots := s.period, daySlots{}
	add := func(row storedRow) {
		slots.addRow(row)
		s.total.addRow(row)
		s.steps[p.index(row.number*stepMs)].addRow(row)
		if p.inWeek(p.fromMs) {
			s.users.add(row, row.Users, 0, s.erased)
			s.streams.add(row, row.Streams, len(row.Users), nil)
		}
	}
	start, end := stepPrefix(day, s.account, p.fromMs/stepMs), stepPrefix(day, s.account, roundUp(p.toMs, stepMs)/stepMs)
	for key, encoded := range unwritten {
		if start <= key && key < end {
			row, err := parseRow(key, encoded)
			if err != nil {
				return err
			}
			add(row)
		}
	}
	err := scan(ctx, store, start, end, func(row storedRow) error {
		if unwritten[row.key] == nil {
			add(row)
		}
		return nil
	})
	s.verdicts[day] = slots.judge(func(step int64, n uint64) {
		s.total.belowReserved += n
		s.steps[p.index(step*stepMs)].belowReserved += n
	})
	return err
}
