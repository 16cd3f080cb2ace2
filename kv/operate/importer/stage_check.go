package importer

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/operate/importer/spill"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the steps between the end of the file and the first load.

// checkStage hashes the rows of each tenant, looks for repeated client ids, and adds the states of the conversations. Those are
// keys, which the loader takes before the streams.
func (im *importer) checkStage(ctx context.Context) error {
	var length []byte
	err := im.stage.rows.Each(func(group string, entries spill.Entries) (err error) {
		t, kind, name := im.parseGroup(group)
		if t.way != wayLoad {
			return nil
		} else if t.rows == nil {
			t.rows = sha256.New()
		}
		hash := func(b []byte) {
			length = binary.AppendUvarint(length[:0], uint64(len(b)))
			t.rows.Write(length)
			t.rows.Write(b)
		}
		hash(nil) // no entry is empty
		if hash([]byte(group[4:])); kind == keyGroup {
			var value []byte
			value, err = readValue(entries)
			hash(value)
		} else {
			err = im.checkConversation(ctx, t, name, entries, hash)
		}
		if reason, ok := errors.AsType[unloadable](err); ok {
			im.readAgain(t, string(reason))
			return nil
		}
		return err
	})
	if err == nil {
		err = im.stage.rows.Flush()
	}
	if im.checkSpace(err, wayLoad) {
		return nil
	}
	return err
}

func (im *importer) checkConversation(ctx context.Context, t *route, name string, entries spill.Entries, hash func([]byte)) error {
	var ids digestTable
	defer ids.close()
	c, err := readStaged(entries, hash, func(r *vipkvpb.Record) error {
		// Whether appends take a repeated id depends on the senders, the batches and the time between them.
		if err := ids.put(keyOf(r.ClientId)); err != nil {
			return err
		} else if uint64(ids.count) < r.Seq {
			return repeatedIDs
		}
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	s, st := &stream{name: name}, emptyState()
	if st.reach = c.reach; c.end == nil {
		return im.stage.addKey(t, s.reachKey(), st.encode())
	}
	st.titled = c.end.Annotation != nil
	for _, m := range c.end.Members {
		st.users[s.hashUser(m.User)] = true
	}
	return im.stage.addKey(t, s.stateKey(), st.encode())
}

// checkQuota gives wayAgain to the tenants that may exceed the storage quota of new ones. The loader ignores quotas, so the import
// would succeed, and leave a tenant that refuses all writes.
func (im *importer) checkQuota(ctx context.Context) error {
	use, err := im.Admin.Admin().GetQuota(ctx, "")
	if err != nil && status.Code(err) != codes.Unimplemented {
		return fmt.Errorf("ask for the quota of new tenants: %w", err)
	}
	for _, t := range im.ordered {
		if limit := use.GetQuota().GetStorageBytes(); t.way == wayLoad && t.missing && limit != 0 && t.stored > limit {
			im.readAgain(t, "the messages may exceed the storage quota of new tenants")
		}
	}
	return nil
}

// checkRoom returns a *rpcerr.DiskFullError if the disks cannot hold all tenants that the stage would create.
func (im *importer) checkRoom(ctx context.Context, pool *load.Pool) error {
	counts := func(t *route) bool { return t.way == wayLoad && t.missing }
	need := load.Need{Measure: func(size *load.Size) {
		_ = im.stage.rows.Each(func(group string, entries spill.Entries) (err error) { // see load.Need
			if t, kind, _ := im.parseGroup(group); counts(t) && kind == conversationGroup {
				_, err = readStaged(entries, nil, func(r *vipkvpb.Record) error { return errors.Join(size.Record(nil, r), ctx.Err()) })
			}
			return err
		})
	}}
	for _, t := range im.ordered {
		if counts(t) {
			need.Tenant, need.RoughBytes = t.tenant, need.RoughBytes+2*t.bytes // the ciphertext of a short body is longer
		}
	}
	if need.Tenant == "" {
		return nil
	}
	return pool.CheckRoom(ctx, need)
}
