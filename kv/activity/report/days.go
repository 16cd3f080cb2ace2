package report

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// sumAfterMs leaves nodes that were cut off the time to write a day's rows.
	sumAfterMs = 6 * hourMs
	// sumEvery is the pause between two rounds of adding up days, and also bounds each round.
	sumEvery = 10 * time.Minute
)

var errNotLeader = errors.New("this node no longer leads the system range")

// sumDays adds up each past day that has no rows of its own yet. Two nodes that do so at once write the same rows.
func (r *Recorder) sumDays(ctx context.Context) error {
	if !r.cfg.LeadsSystemRange() || !r.cfg.ClusterVersion.Open(version.Guarantees) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sumEvery)
	defer cancel()
	nowMs, done := r.cfg.NowMs(), map[int64]bool{}
	first, end := nowMs/dayMs-weekDays, (nowMs-sumAfterMs)/dayMs
	err := scan(ctx, r.cfg.Store, dayKey(clusterAccount, first), dayKey(clusterAccount, end), func(row storedRow) error {
		done[row.number] = true
		return nil
	})
	for day := first; day < end && err == nil; day++ {
		if !done[day] {
			err = r.sumDay(ctx, day)
		}
	}
	if err != nil || !r.cfg.ClusterVersion.Open(version.Outcomes) {
		return err
	}
	return r.noteLateDays(ctx, first, end)
}

// noteLateDays writes lateKey if a day was added up late since it was last written. It asks the rows, so that the next round makes up
// for a crash after a sum.
func (r *Recorder) noteLateDays(ctx context.Context, first, end int64) error {
	var latestMs int64
	err := scanItems(ctx, r.cfg.Store, dayKey(clusterAccount, first), dayKey(clusterAccount, end), func(item *vipkvpb.Item) error {
		row, err := decodeRow(item)
		if writtenMs := item.ExpiresMs - (keptDays+1)*dayMs; err == nil && writtenMs > (row.number+2)*dayMs {
			latestMs = max(latestMs, writtenMs)
		}
		return err
	})
	if err != nil || latestMs == 0 {
		return err
	}
	latest := binary.BigEndian.AppendUint64(nil, uint64(latestMs))
	noted, _, _, err := r.cfg.System.Get(ctx, lateKey)
	if err != nil || bytes.Compare(noted, latest) >= 0 {
		return err
	}
	return r.cfg.System.Commit(ctx, nil, []tenant.Mutation{{Key: lateKey, Value: latest}})
}

// daySum is the row of one account and day under construction.
type daySum struct {
	account string
	counts  counts
	slots   daySlots
}

// sumDay writes the day's row of each account that has rows of steps.
func (r *Recorder) sumDay(ctx context.Context, day int64) error {
	if err := r.unpark(ctx); err != nil { // a day is added up only once
		return err
	}
	start, rows := stepsPrefix(day), 0
	if strings.HasPrefix(r.summedUpTo, start) {
		start = r.summedUpTo
	}
	var sum daySum
	err := scan(ctx, r.cfg.Store, start, stepsPrefix(day+1), func(row storedRow) error {
		if row.account != sum.account {
			if err := r.writeDay(ctx, day, sum); err != nil {
				return err
			}
			sum, r.summedUpTo = daySum{account: row.account, slots: daySlots{}}, row.key
		}
		sum.counts.addRow(row)
		sum.slots.addRow(row)
		if rows++; rows%rowsPerPage != 0 {
			return nil
		}
		if !r.cfg.LeadsSystemRange() {
			return errNotLeader
		}
		return r.cfg.Yield(ctx)
	})
	if err == nil {
		err = r.writeDay(ctx, day, sum)
	}
	if err == nil && rows > 0 && sum.account != clusterAccount { // some range was down all day (I5)
		err = r.writeDay(ctx, day, daySum{account: clusterAccount})
	}
	return err
}

// writeDay writes a sum, unless it is the zero value.
func (r *Recorder) writeDay(ctx context.Context, day int64, sum daySum) error {
	if sum.account == "" {
		return nil
	}
	judged := sum.slots.judge(func(_ int64, n uint64) { sum.counts.belowReserved += n })
	row := sum.counts.encode()
	row.Verdicts = bytes.TrimRight(judged[:], "\x00")
	mutation, err := put(dayKey(sum.account, day), row, keptDays)
	if err != nil {
		return err
	}
	return r.cfg.Store.Write(ctx, mutation)
}
