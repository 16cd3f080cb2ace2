package report

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Slots, steps and days are numbered from 1970.
const (
	slotMs = 10_000
	stepMs = 300_000
	hourMs = 3_600_000
	dayMs  = 24 * hourMs

	slotsPerStep = stepMs / slotMs
	slotsPerDay  = dayMs / slotMs
	stepsPerDay  = dayMs / stepMs

	// The rows of steps are kept for today and weekDays days before it, and those of days for keptDays before it.
	weekDays = 7
	keptDays = 400

	// rowsPerPage keeps each read and write short, because tenants may share its range.
	rowsPerPage = 256
)

// clusterAccount has the rows of the cluster. It sorts after the account of every tenant (I5).
const (
	clusterName    = "~"
	clusterAccount = clusterName + "/0"
)

// accountOf returns the name under which a tenant's rows are stored. Both parts pass to the successor in a replacement. The name
// alone could be that of a deleted tenant, and the id alone that of a tenant from another cluster.
func accountOf(name string, customer uint32) string { return fmt.Sprintf("%s/%d", name, customer) }

// idsOf returns a tenant's id, and then those that its account may have had before a replacement.
func idsOf(record *internalpb.TenantRecord) []proto.TenantID {
	ids := []proto.TenantID{proto.TenantID(record.Id)}
	for _, s := range record.Successions {
		for _, id := range []proto.TenantID{proto.TenantID(s.PredecessorId), proto.TenantID(s.SuccessorId)} {
			if !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// stepExpiryMs returns when the rows of a step are no longer needed.
func stepExpiryMs(step int64) int64 { return (step+1)*stepMs + (weekDays+1)*dayMs }

func stepsPrefix(day int64) string { return fmt.Sprintf("report/steps/%06d/", day) }

// stepPrefix returns the key of a step's row without its writer. As the bound of a scan, step may lie outside day.
func stepPrefix(day int64, account string, step int64) string {
	return fmt.Sprintf("%s%s/%09d/", stepsPrefix(day), account, step)
}

const (
	daysFolder = "report/days/"
	dayMax     = 999_999 // in a key
)

func dayKey(account string, day int64) string {
	return fmt.Sprintf("%s%s/%06d", daysFolder, account, day)
}

// storedRow is a row with the parts of its key.
type storedRow struct {
	*internalpb.ReportRow
	key, account string
	number       int64  // of its step or day
	version      uint64 // 0 if it is unwritten
}

func parseRow(key string, row *internalpb.ReportRow) (storedRow, error) {
	parts := strings.Split(key, "/")
	if len(parts) == 7 { // a step's key also has its day and its writer
		parts = parts[1:6]
	} else if len(parts) == 6 { // a mark's key also has a pseudonym
		parts = parts[:5]
	}
	if len(parts) == 5 && wellFormed(row) {
		if number, err := strconv.ParseUint(parts[4], 10, 32); err == nil {
			return storedRow{row, key, parts[2] + "/" + parts[3], int64(number), 0}, nil
		}
	}
	return storedRow{}, fmt.Errorf("the row %q of a report is malformed", key)
}

func decodeRow(item *vipkvpb.Item) (storedRow, error) {
	decoded := &internalpb.ReportRow{}
	if err := gproto.Unmarshal(item.Value, decoded); err != nil {
		return storedRow{}, fmt.Errorf("read %s: %w", item.Key, err)
	}
	row, err := parseRow(string(item.Key), decoded)
	row.version = item.Version
	return row, err
}

// scan visits the rows from start to before end.
func scan(ctx context.Context, store usage.Store, start, end string, visit func(storedRow) error) error {
	return scanItems(ctx, store, start, end, func(item *vipkvpb.Item) error {
		row, err := decodeRow(item)
		if err != nil {
			return err
		}
		return visit(row)
	})
}

// scanItems reads each page at its own time, so a scan may outlast the history.
func scanItems(ctx context.Context, store usage.Store, start, end string, visit func(*vipkvpb.Item) error) error {
	for req := (&vipkvpb.ScanRequest{Start: []byte(start), End: []byte(end), Limit: rowsPerPage}); ; {
		resp, err := store.Scan(ctx, req)
		if err != nil {
			return err
		}
		req.ResumeToken = resp.ResumeToken
		for _, item := range resp.Items {
			if err := visit(item); err != nil {
				return err
			}
			req.Start, req.ResumeToken = append(slices.Clip(item.Key), 0), nil
		}
		if len(resp.ResumeToken) == 0 {
			return nil
		}
	}
}

// firstItem returns the first key from start to before end, or nil.
func firstItem(ctx context.Context, store usage.Store, start, end string) (*vipkvpb.Item, error) {
	for req := (&vipkvpb.ScanRequest{Start: []byte(start), End: []byte(end), Limit: 1}); ; {
		resp, err := store.Scan(ctx, req)
		if err != nil || len(resp.Items)+len(resp.ResumeToken) == 0 {
			return nil, err
		} else if len(resp.Items) > 0 {
			return resp.Items[0], nil
		}
		req.ResumeToken = resp.ResumeToken
	}
}

// distinct keeps the first write of each key.
func distinct(writes []*vipkvpb.Mutation) []*vipkvpb.Mutation {
	seen := map[string]bool{}
	return slices.DeleteFunc(writes, func(m *vipkvpb.Mutation) bool {
		repeated := seen[string(m.Key)]
		seen[string(m.Key)] = true
		return repeated
	})
}

// put returns the write of a row that stays readable for the given number of whole days after its own.
func put(key string, row *internalpb.ReportRow, days int64) (*vipkvpb.Mutation, error) {
	value, err := gproto.Marshal(row)
	return &vipkvpb.Mutation{Key: []byte(key), Value: value, TtlMs: (days + 1) * dayMs}, err
}
