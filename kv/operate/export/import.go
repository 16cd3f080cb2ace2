package export

import (
	"context"
	"io"

	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// CheckRoom returns a *rpcerr.DiskFullError if the cluster's disks cannot hold the rows of an export as a new tenant. It reads
// the file only if its size makes that doubtful.
func CheckRoom(ctx context.Context, pool *load.Pool, file *io.SectionReader, tenant string) error {
	return pool.CheckRoom(ctx, load.Need{Tenant: tenant, RoughBytes: uint64(file.Size()), Measure: func(size *load.Size) {
		if r, err := NewReader(file); err == nil {
			_, _ = r.Copy(size) // see load.Need
		}
	}})
}

// Import loads the rows into a new tenant, which serves only once the whole file is loaded. A repeated call with the
// same file completes the tenant. before is true if it was complete already. An empty keyService means the keyfile.
func (r *Reader) Import(ctx context.Context, admin *client.Admin, tenant, keyService string) (counts Counts, before bool, err error) {
	return r.ImportWith(ctx, admin, tenant, keyService, nil)
}

// ImportWith is Import with the memory of a pool, unless that is nil.
func (r *Reader) ImportWith(ctx context.Context, admin *client.Admin, tenant, keyService string, pool *load.Pool) (counts Counts, before bool, err error) {
	origin := &vipkvpb.TenantOrigin{Kind: "import", At: r.Header.At, Input: r.Header.ID}
	if keyService != "" { // a tenant that was begun under another service must not be continued
		origin.Input += " in " + keyService
	}
	req := &vipkvpb.BeginRestoreRequest{Name: tenant, Origin: origin, KeyService: keyService}
	for _, e := range r.Header.Eras {
		req.Eras = append(req.Eras, e.message())
	}
	l, err := load.BeginShared(ctx, admin, req, load.Settings{}, load.Share{Pool: pool})
	if err != nil {
		return Counts{}, false, err
	}
	defer l.Close()
	if l.Finished() {
		counts, err = r.Copy(nil)
		return counts, true, err
	}
	if counts, err = r.Copy(l); err == nil {
		_, err = l.Finish(ctx)
	}
	return counts, false, err
}
