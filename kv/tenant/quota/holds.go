package quota

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file bounds what holds keep (see package hold). A hold that keeps too much yields: it ends for that tenant.

// yieldsPerRound bounds the tenants whose holds the Driver ends in one round.
const yieldsPerRound = 20

// heldTotal is the sum of a tenant's internalpb.HeldBytes over its ranges.
type heldTotal struct {
	consumers, backups, churn uint64
	// The ranges count at different times, so they may name different holds. These count the ranges that name each.
	consumersFrom, backupsFrom map[uint64]int
	// The holds for which the latest yields were made. A count that is older than a yield still names that hold.
	consumersYielded, backupsYielded uint64
}

// add adds a range's count if sign is 1, and subtracts it if sign is -1.
func (h *heldTotal) add(b *internalpb.HeldBytes, sign int) {
	if b == nil {
		return
	}
	h.consumers += uint64(sign) * b.Consumers
	h.backups += uint64(sign) * b.Backups
	h.churn += uint64(sign) * b.BackupsChurn
	note := func(ranges map[uint64]int, from uint64) {
		if ranges[from] += sign; from == 0 || ranges[from] == 0 {
			delete(ranges, from)
		}
	}
	note(h.consumersFrom, b.ConsumersFrom)
	note(h.backupsFrom, b.BackupsFrom)
}

// oldest returns the lowest key, or 0.
func oldest(ranges map[uint64]int) uint64 {
	if len(ranges) == 0 {
		return 0
	}
	return slices.Min(slices.Collect(maps.Keys(ranges)))
}

// backupHold says how close the holds of backup jobs are to their limit for a tenant.
type backupHold struct {
	tenant       proto.TenantID
	churn, limit uint64
}

func (h backupHold) ratio() float64 { return float64(h.churn) / float64(h.limit) }

// backupHolds returns the holds that have reached warnAt of their limit, the highest ratio first.
//
// Only versions that were written after the hold count against the limit. The older ones were once the tenant's data, so
// they are bounded already, and a tenant that deletes everything by mistake does not lose its hold. The limit is
// limitMin, or the size of all the tenant's other versions if that is more.
func (l *ledger) backupHolds(limitMin uint64) (near []backupHold) {
	for t, h := range l.held {
		if limit := max(limitMin, l.totals[t]+h.backups-h.churn); isNear(float64(h.churn), limit) {
			near = append(near, backupHold{t, h.churn, limit})
		}
	}
	slices.SortFunc(near, func(a, b backupHold) int {
		return cmp.Or(cmp.Compare(b.ratio(), a.ratio()), cmp.Compare(a.tenant, b.tenant))
	})
	return near
}

// yield is a request that ends holds.
type yield struct {
	*internalpb.TenantHoldsRequest
	// consumersFrom is the oldest hold of a consumer. Later ones may stay, because a yield spares those within the history.
	consumersFrom uint64
}

// dueYields returns the requests that end the holds that keep too much.
func (d *Driver) dueYields(s *storage) (due []yield) {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := s.ledger
	for t := range s.near {
		h, limit := l.held[t], s.terms[t].quota.GetStorageBytes()
		if h == nil || l.totals[t] < limit || l.needed(t) >= limit { // in the last case a yield would not help
			continue
		}
		// The older half yields, by time. So consumers that lag little keep their holds if that is enough, and neither
		// many holds nor a creeping one can put the end off for long.
		if from := oldest(h.consumersFrom); from > h.consumersYielded {
			middle := proto.MakeTimestamp((proto.Timestamp(from).Physical()+d.cfg.NowMs())/2, 0)
			req := &internalpb.TenantHoldsRequest{Tenant: uint32(t), YieldConsumers: max(from, uint64(middle))}
			due = append(due, yield{req, from})
		}
	}
	if l.complete() { // otherwise a limit may seem too low
		for _, near := range l.backupHolds(d.cfg.BackupHoldBytes()) {
			h := l.held[near.tenant]
			if from := oldest(h.backupsFrom); near.churn > near.limit && from > h.backupsYielded {
				due = append(due, yield{&internalpb.TenantHoldsRequest{Tenant: uint32(near.tenant), YieldBackups: from}, 0})
			}
		}
	}
	return due[:min(len(due), yieldsPerRound)]
}

// boundHolds ends the holds that keep too much, and prepares the warnings. What fails is tried again in the next round.
func (d *Driver) boundHolds(ctx context.Context, s *storage) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	d.yieldHolds(ctx, s)
	d.readHoldNames(ctx, s)
}

// readHoldNames updates s.holdNames.
func (d *Driver) readHoldNames(ctx context.Context, s *storage) {
	d.mu.Lock()
	near, before := s.ledger.backupHolds(d.cfg.BackupHoldBytes()), s.holdNames
	d.mu.Unlock()
	names := map[proto.TenantID]string{}
	for _, h := range near[:min(len(near), warningsShown)] {
		if names[h.tenant] = before[h.tenant]; names[h.tenant] == "" {
			if known, err := loadTerms(ctx, d.cfg.Records, h.tenant); err == nil {
				names[h.tenant] = known.name
			}
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	s.holdNames = names
}

func (d *Driver) yieldHolds(ctx context.Context, s *storage) {
	for _, req := range d.dueYields(s) {
		if d.cfg.Yield(ctx, req.TenantHoldsRequest) != nil {
			return
		}
		d.mu.Lock()
		if h := s.ledger.held[proto.TenantID(req.Tenant)]; h != nil {
			h.consumersYielded = max(h.consumersYielded, req.consumersFrom)
			h.backupsYielded = max(h.backupsYielded, req.YieldBackups)
		}
		d.mu.Unlock()
		if req.YieldBackups != 0 {
			d.yields.WithLabelValues(holderBackup).Inc()
			d.cfg.Logger.Warn("a backup job's hold has ended for a tenant, because it kept more than backup-hold-bytes; "+
				"the tenant cannot be restored to moments between the job's last run and its next one", "tenant", req.Tenant)
		} else {
			d.yields.WithLabelValues(holderConsumer).Inc()
			d.cfg.Logger.Warn("the holds of lagging consumers have ended, because their tenant is at its storage quota",
				"tenant", req.Tenant)
		}
	}
}

// describeHolds puts the result of backupHolds into words.
func (s *storage) describeHolds(limitMin uint64) (texts []string) {
	near := s.ledger.backupHolds(limitMin)
	for _, h := range near[:min(len(near), warningsShown)] {
		texts = append(texts, fmt.Sprintf("backup jobs hold %s of versions that tenant %s has written since its last backup, "+
			"and their hold ends at %s: run the backup now, or raise the setting backup-hold-bytes",
			input.RoughSize(h.churn), cmp.Or(s.holdNames[h.tenant], fmt.Sprint(h.tenant)), input.RoughSize(h.limit)))
	}
	if more := len(near) - warningsShown; more > 0 {
		texts = append(texts, fmt.Sprintf("the holds of backup jobs are near their limit for %d more tenants", more))
	}
	return texts
}

// The values of the label "holder".
const (
	holderBackup   = "backup"
	holderConsumer = "consumer"
)

// holdMetrics exports what holds keep, while the Driver's node leads the system range.
type holdMetrics struct {
	driver       *Driver
	bytes, ratio *prometheus.Desc
}

func registerHoldMetrics(d *Driver) (yields *prometheus.CounterVec) {
	yields = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "vipkv_hold_yields_total",
		Help: "Times that this node ended holds for a tenant, because they kept too much."}, []string{"holder"})
	yields.WithLabelValues(holderBackup)
	yields.WithLabelValues(holderConsumer)
	d.cfg.Registerer.MustRegister(yields, holdMetrics{driver: d,
		bytes: prometheus.NewDesc("vipkv_hold_bytes",
			"Bytes of old versions that only holds keep, in one replica. It is 0 on all nodes but that of the placement driver.",
			[]string{"holder"}, nil),
		ratio: prometheus.NewDesc("vipkv_backup_hold_used_ratio",
			"Used part of the limit on what backup jobs hold, by tenant id, for the 20 highest of at least 0.8. Only the placement driver has it.",
			[]string{"tenant"}, nil)})
	return yields
}

// Describe implements prometheus.Collector.
func (m holdMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.bytes
	out <- m.ratio
}

// Collect implements prometheus.Collector.
func (m holdMetrics) Collect(out chan<- prometheus.Metric) {
	var near []backupHold
	var backups, consumers uint64
	m.driver.mu.Lock()
	if s := m.driver.state; s != nil {
		near = s.storage.ledger.backupHolds(m.driver.cfg.BackupHoldBytes())
		for _, h := range s.storage.ledger.held {
			backups, consumers = backups+h.backups, consumers+h.consumers
		}
	}
	m.driver.mu.Unlock()
	out <- prometheus.MustNewConstMetric(m.bytes, prometheus.GaugeValue, float64(backups), holderBackup)
	out <- prometheus.MustNewConstMetric(m.bytes, prometheus.GaugeValue, float64(consumers), holderConsumer)
	for _, h := range near[:min(len(near), warningsShown)] {
		out <- prometheus.MustNewConstMetric(m.ratio, prometheus.GaugeValue, h.ratio(), strconv.FormatUint(uint64(h.tenant), 10))
	}
}
