package report

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	scrubPrefix = "report/scrub/"
	// A scrub waits until settleSteps have begun after its request, so that the rows of that time are written. A process that
	// writes a row more than lateMs after its step's end requests another scrub.
	settleSteps = 2
	lateMs      = stepMs / 2
	// scrubRowsMax ends a round. A week of a busy tenant has about 7,000 rows.
	scrubRowsMax = 100_000
)

var errRoundOver = errors.New("the round has read enough rows")

// scrubRequest returns the write that asks for a scrub of an account's rows.
func (r *Recorder) scrubRequest(account string) *vipkvpb.Mutation {
	return &vipkvpb.Mutation{Key: fmt.Appendf(nil, "%s%s/%09d", scrubPrefix, account, r.cfg.NowMs()/stepMs), TtlMs: (weekDays + 1) * dayMs}
}

// scrub removes erased users from the stored rows. The accounts take turns, so that no tenant's erasures hold up the others.
func (r *Recorder) scrub(ctx context.Context) error {
	if !r.cfg.LeadsSystemRange() || !r.cfg.ClusterVersion.Open(version.Guarantees) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sumEvery)
	defer cancel()
	span, settled, rows, done := tenant.PrefixSpan(scrubPrefix), r.cfg.NowMs()/stepMs-settleSteps, 0, ""
	err := scan(ctx, r.cfg.Store, max(span.Start, r.scrubFrom), span.End, func(request storedRow) error {
		if request.number > settled {
			return nil
		}
		if request.account != done {
			if rows >= scrubRowsMax || !r.cfg.LeadsSystemRange() {
				return errRoundOver
			}
			r.scrubFrom = tenant.PrefixSpan(scrubPrefix + request.account + "/").End
			n, err := r.scrubAccount(ctx, request.account, settled+1)
			if err != nil {
				return err
			}
			rows, done = rows+n, request.account
		}
		return r.cfg.Store.Write(ctx, &vipkvpb.Mutation{Key: []byte(request.key), Delete: true})
	})
	if errors.Is(err, errRoundOver) {
		return nil
	} else if err == nil {
		r.scrubFrom = ""
	}
	return err
}

// scrubAccount rewrites an account's rows from before the step end that have an erased user. It returns how many rows it has read.
func (r *Recorder) scrubAccount(ctx context.Context, account string, end int64) (rows int, err error) {
	gone, err := readErased(ctx, r.cfg.Store, account)
	if err != nil || len(gone) == 0 {
		return 1, err
	}
	sealer := sync.OnceValue(func() mvcc.Sealer { return r.sealerOf(ctx, account) })
	for day := end/stepsPerDay - weekDays - 1; day <= end/stepsPerDay && err == nil; day++ {
		err = scan(ctx, r.cfg.Store, stepPrefix(day, account, 0), stepPrefix(day, account, end), func(row storedRow) error {
			affected := slices.ContainsFunc(row.Users, func(u *internalpb.CallerCounts) bool { return gone.covers(u, row.number) })
			if affected {
				removeErased(row, gone, sealer())
				if err := r.rewrite(ctx, row); err != nil {
					return err
				}
			}
			if rows++; affected || rows%rowsPerPage == 0 {
				return r.cfg.Yield(ctx)
			}
			return nil
		})
	}
	return rows + len(gone), err
}

// sealerOf returns the keys of an account's tenant, or nil. A suspension or a silent key service must not hold up an erasure.
func (r *Recorder) sealerOf(ctx context.Context, account string) mvcc.Sealer {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	name, _, _ := strings.Cut(account, "/")
	record, err := r.cfg.Records.Get(ctx, name)
	var sealer mvcc.Sealer
	if err == nil {
		sealer, err = r.cfg.SealerFor(ctx, proto.TenantID(record.Id))
	}
	if err != nil {
		r.cfg.Logger.Info("an erasure also removes other names from a report, because the keys are unavailable", "tenant", name, "error", err)
		return nil
	}
	return sealer
}

// removeErased deletes erased users from a row. If the sealer cannot open the row's names, it deletes all of those.
func removeErased(row storedRow, gone erased, sealer mvcc.Sealer) {
	names := openNames(sealer, row.key, row.SealedNames)
	for i := len(row.Users) - 1; i >= 0; i-- {
		if gone.covers(row.Users[i], row.number) {
			row.Users = slices.Delete(row.Users, i, i+1)
			if i < len(names) {
				names = slices.Delete(names, i, i+1)
			}
		}
	}
	row.SealedNames = sealNames(sealer, row.key, names)
}

// rewrite stores a step's row again, without extending its life. After an outage, its process may just have added the failed calls.
// rewrite then fails, and a later round reads the row again.
func (r *Recorder) rewrite(ctx context.Context, row storedRow) error {
	value, err := gproto.Marshal(row.ReportRow)
	if err != nil {
		return err
	}
	ttlMs := max(stepExpiryMs(row.number)-r.cfg.NowMs(), slotMs)
	return r.cfg.Store.WriteIf(ctx, &vipkvpb.Mutation{Key: []byte(row.key), Value: value, TtlMs: ttlMs}, row.version)
}
