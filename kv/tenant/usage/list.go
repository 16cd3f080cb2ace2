package usage

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	hourMs = 3_600_000
	// hourMax is beyond all hours that have usage, and fits into a key.
	hourMax = 99_999_999

	rowsDefault = 1000
	rowsMax     = 10_000
	// hoursPerPage bounds the hours in which one page looks for a single tenant.
	hoursPerPage = 250
)

// hourPrefix is the start of the keys of an hour, which have the form usage/HOUR/NAME/ID/PROCESS.
func hourPrefix(hour int64) []byte { return fmt.Appendf(nil, "usage/%08d/", hour) }

func keyOf(id rowID, process string) []byte {
	return fmt.Appendf(hourPrefix(id.hour), "%s/%010d/%s", id.name, id.tenant, process)
}

// parseKey is the inverse of keyOf.
func parseKey(key []byte) (rowID, error) {
	if parts := strings.Split(string(key), "/"); len(parts) == 5 {
		hour, hourErr := strconv.ParseUint(parts[1], 10, 32)
		t, tenantErr := strconv.ParseUint(parts[3], 10, 32)
		if hourErr == nil && tenantErr == nil {
			return rowID{int64(hour), proto.TenantID(t), parts[2]}, nil
		}
	}
	return rowID{}, fmt.Errorf("%q is not a key of usage", key)
}

// List returns a page of usage.
func List(ctx context.Context, store Store, req *vipkvpb.ListUsageRequest) (*vipkvpb.ListUsageResponse, error) {
	switch {
	case req.FromMs < 0:
		return nil, rpcerr.Invalid("from_ms", "is before 1970")
	case req.ToMs != 0 && req.ToMs <= req.FromMs:
		return nil, rpcerr.Invalid("to_ms", "must be after from_ms")
	case req.Limit > rowsMax:
		return nil, rpcerr.TooLarge("limit", int(req.Limit), rowsMax)
	case req.Tenant != "":
		if err := tenant.CheckName(req.Tenant); err != nil {
			return nil, err
		}
	}
	start, end := hourPrefix(min(req.FromMs/hourMs, hourMax)), hourPrefix(hourMax)
	if req.ToMs != 0 {
		end = hourPrefix(min((req.ToMs-1)/hourMs+1, hourMax))
	}
	if len(req.PageToken) > 0 {
		if bytes.Compare(req.PageToken, start) < 0 || bytes.Compare(req.PageToken, end) > 0 {
			return nil, rpcerr.Invalid("page_token", "does not belong to this request")
		}
		start = req.PageToken
	}
	p := &page{store: store, limit: int(cmp.Or(req.Limit, rowsDefault)), out: &vipkvpb.ListUsageResponse{}}
	if req.Tenant == "" {
		return p.out, p.addSpan(ctx, start, end)
	}
	return p.out, p.addTenant(ctx, req.Tenant, start, end)
}

// page is a page under construction. It is full once out has a token.
type page struct {
	store      Store
	limit      int
	out        *vipkvpb.ListUsageResponse
	storedAtMs int64 // of the stored bytes in the last row
}

// addTenant adds the rows of one name. It looks only into hours that have rows.
func (p *page) addTenant(ctx context.Context, name string, start, end []byte) error {
	for hours := 0; bytes.Compare(start, end) < 0 && p.out.NextPageToken == nil; hours++ {
		if hours == hoursPerPage {
			p.out.NextPageToken = start
			break
		}
		first, err := firstItems(ctx, p.store, &vipkvpb.ScanRequest{Start: start, End: end, Limit: 1, KeysOnly: true})
		if len(first) == 0 {
			return err
		}
		id, err := parseKey(first[0].Key)
		if err != nil {
			return err
		}
		from, to := append(hourPrefix(id.hour), name+"/"...), append(hourPrefix(id.hour), name+"0"...) // '0' follows '/'
		if bytes.Compare(start, from) > 0 {
			from = start
		}
		if err := p.addSpan(ctx, from, to); err != nil {
			return err
		}
		start = hourPrefix(id.hour + 1)
	}
	return nil
}

// firstItems returns the first page of a scan that has items, or nil.
func firstItems(ctx context.Context, store Store, req *vipkvpb.ScanRequest) ([]*vipkvpb.Item, error) {
	for {
		resp, err := store.Scan(ctx, req)
		if err != nil || len(resp.Items) > 0 || len(resp.ResumeToken) == 0 {
			return resp.GetItems(), err
		}
		req.ResumeToken = resp.ResumeToken
	}
}

// addSpan adds the rows of a span of keys, until the page is full.
func (p *page) addSpan(ctx context.Context, start, end []byte) error {
	for req := (&vipkvpb.ScanRequest{Start: start, End: end}); bytes.Compare(start, end) < 0; {
		resp, err := p.store.Scan(ctx, req)
		if err != nil {
			return err
		}
		for _, item := range resp.Items {
			if err := p.add(item); err != nil || p.out.NextPageToken != nil {
				return err
			}
		}
		if req.ResumeToken = resp.ResumeToken; len(resp.ResumeToken) == 0 {
			break
		}
	}
	return nil
}

// add adds the total of one process to its row. A page ends only between rows. In the hour of a replacement, one row has
// the customer's usage with both tenants.
func (p *page) add(item *vipkvpb.Item) error {
	id, err := parseKey(item.Key)
	if err != nil {
		return err
	}
	var record internalpb.UsageRecord
	if err := gproto.Unmarshal(item.Value, &record); err != nil {
		return fmt.Errorf("read %s: %w", item.Key, err)
	}
	rows, customer := p.out.Rows, cmp.Or(record.Customer, uint32(id.tenant))
	if n := len(rows); n == 0 || rows[n-1].HourMs != id.hour*hourMs || rows[n-1].Tenant != id.name ||
		rows[n-1].CustomerId != customer && rows[n-1].TenantId != uint32(id.tenant) {
		if n == p.limit {
			p.out.NextPageToken = item.Key
			return nil
		}
		p.out.Rows = append(rows, &vipkvpb.Usage{HourMs: id.hour * hourMs, Tenant: id.name, TenantId: uint32(id.tenant),
			CustomerId: customer, Copy: record.Copy})
		p.storedAtMs = 0
	}
	row := p.out.Rows[len(p.out.Rows)-1]
	row.Units += record.Units
	row.Requests += record.Requests
	row.Refusals += record.Refusals
	row.ReceivedBytes += record.ReceivedBytes
	row.SentBytes += record.SentBytes
	if record.StoredAtMs > p.storedAtMs {
		row.TenantId, row.StoredBytes, p.storedAtMs = uint32(id.tenant), new(record.StoredBytes), record.StoredAtMs
		row.Copy = record.Copy
	}
	return nil
}
