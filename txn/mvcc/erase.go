package mvcc

import (
	"bytes"
	"fmt"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The limits of one EraseTenant or EraseHistory command. A command may exceed eraseBytesMax by one version.
const (
	eraseBytesMax = 4 << 20
	eraseKeysMax  = 50_000
)

// tenantLimit returns a key above all other keys of a tenant. The next tenant's prefix cannot serve as this limit,
// because both bounds of a deleted span must have the prefix of the command's tenant.
func tenantLimit(tenant proto.TenantID) []byte { return append(keys.TenantPrefix(tenant), 0xFF) }

// parseErasure parses an internal request that deletes or overwrites stored versions. It passes other requests to parseStandby.
func (c *Command) parseErasure() error {
	switch r := c.Message.(type) {
	case *internalpb.EraseTenantRequest:
		return c.eraseTenant(r)
	case *internalpb.EraseHistoryRequest:
		return c.eraseHistory(r)
	case *internalpb.ResealRequest:
		return c.reseal(r)
	}
	return c.parseStandby()
}

func (c *Command) eraseTenant(r *internalpb.EraseTenantRequest) error {
	if c.Tenant == proto.SystemTenant || !bytes.HasPrefix(r.From, keys.TenantPrefix(c.Tenant)) {
		return rpcerr.Invalid("erase_tenant", "from must be a key of the tenant; tenant must not be 0")
	}
	c.Kind, c.Erases, c.OwnEntry, c.NeedsNoSealer = KindWrite, true, true, true
	c.Spans = []Span{{Start: r.From, End: tenantLimit(c.Tenant), Write: true}}
	c.run = func(e *eval) (a gproto.Message, err error) {
		a, e.resume, err = e.eraseTenant(r)
		return a, err
	}
	return nil
}

func (c *Command) eraseHistory(r *internalpb.EraseHistoryRequest) error {
	if c.Tenant != proto.SystemTenant {
		return rpcerr.Invalid("erase_history", "works only on keys of tenant 0")
	}
	if err := validKey("erase_history.key", r.Key); err != nil {
		return err
	}
	c.initWrite(nil, nil, keys.Plain(c.Tenant, r.Key))
	c.Erases, c.OwnEntry, c.NeedsNoSealer = true, true, true
	c.run = func(e *eval) (a gproto.Message, err error) {
		a, e.resume, err = e.eraseHistory(r)
		return a, err
	}
	return nil
}

// eraseTenant deletes all versions and intents of the tenant in this range, from r.From on, up to eraseBytesMax or
// eraseKeysMax. resume is the key to continue from, in this range or the next; it is empty if the command has reached
// the end of the tenant's keys.
func (e *eval) eraseTenant(
	r *internalpb.EraseTenantRequest,
) (resp *internalpb.EraseResponse, resume []byte, err error) {
	if err := e.checkInRange(r.From); err != nil {
		return nil, nil, err
	}
	end := tenantLimit(e.Tenant)
	if len(e.End) > 0 && bytes.Compare(e.End, end) < 0 {
		end, resume = e.End, e.End
	}
	lower, upper := keys.DataSpan(r.From, end)
	stopped, n, err := e.eraseSpan(lower, upper, 0)
	if err != nil {
		return nil, nil, err
	}
	if stopped != nil {
		if resume, _, err = keys.ParseData(stopped); err != nil {
			return nil, nil, fmt.Errorf("erase tenant %d: %w", e.Tenant, err)
		}
	}
	return &internalpb.EraseResponse{Bytes: n}, resume, nil
}

// eraseHistory deletes all versions of a plain key except the newest. If it reaches a limit before it is done, it
// returns the key as resume.
func (e *eval) eraseHistory(
	r *internalpb.EraseHistoryRequest,
) (resp *internalpb.EraseResponse, resume []byte, err error) {
	key := keys.Plain(e.Tenant, r.Key)
	if err := e.checkInRange(key); err != nil {
		return nil, nil, err
	}
	lower := keys.Version(key, keys.NewestVersion) // after the key's intent and marks
	upper := keys.Data(append(bytes.Clone(key), 0))
	stopped, n, err := e.eraseSpan(lower, upper, 1)
	if err != nil {
		return nil, nil, err
	}
	if stopped != nil {
		resume = key
	}
	return &internalpb.EraseResponse{Bytes: n}, resume, nil
}

// eraseSpan deletes the engine keys in [lower, upper). The parameter skip is the number of keys to keep at the start of
// the span. If eraseSpan reaches eraseKeysMax or eraseBytesMax, stopped is the first key that remains to be deleted.
// Otherwise stopped is nil. size is the number of bytes deleted.
func (e *eval) eraseSpan(lower, upper []byte, skip int) (stopped []byte, size uint64, err error) {
	it, err := e.Reader.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return nil, 0, fmt.Errorf("read the keys to erase: %w", err)
	}
	var few [][]byte // the first keys; deleted one by one if there are fewer than rangeDeleteMin
	var first []byte
	count := 0
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, v := it.Item()
		if skip > 0 {
			skip--
			continue
		}
		if count == eraseKeysMax || size >= eraseBytesMax {
			stopped = bytes.Clone(k)
			break
		}
		if count == 0 {
			first = bytes.Clone(k)
		}
		if count < rangeDeleteMin {
			few = append(few, bytes.Clone(k))
		}
		count++
		size += uint64(len(k) + len(v))
	}
	if err := it.Close(); err != nil {
		return nil, 0, fmt.Errorf("read the keys to erase: %w", err)
	}
	e.delta -= int64(size)
	if count < rangeDeleteMin {
		for _, k := range few {
			e.batch.Delete(k)
		}
		return stopped, size, nil
	}
	if stopped != nil {
		upper = stopped
	}
	e.batch.DeleteRange(first, upper)
	return stopped, size, nil
}
