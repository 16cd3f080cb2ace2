package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// rootKeyEvery is the time between two checks of the active root key.
	rootKeyEvery = 5 * time.Second
	// resealAfter is the time between the activation of a root key and the start of re-encrypting older records. By
	// then, all writes sealed with the old key have been applied or have failed. The timestamp oracle has also
	// rewritten its own record with the new key by then, which matters because the Resealer skips that record.
	resealAfter = 30 * time.Second
)

// onElected is called when this node becomes leader of the system range. It makes the node seal the system's records
// with the active root key. If the keyfile lacks that key, the node stops, so that another one can lead the system
// range.
func (n *Node) onElected(
	ctx context.Context, get func(context.Context, string) ([]byte, error),
) error {
	v, err := get(ctx, tenant.RootKeyRecordKey)
	var integrityErr *encryption.IntegrityError
	if errors.As(err, &integrityErr) && integrityErr.UnknownDEK {
		err = fmt.Errorf("%w: k%d", ErrWrongKeyfile, integrityErr.DEK)
		n.fail(err)
	}
	if err != nil || v == nil {
		return err
	}
	record := &internalpb.RootKeyRecord{}
	if err := gproto.Unmarshal(v, record); err != nil {
		return fmt.Errorf("decode the record %q: %w", tenant.RootKeyRecordKey, err)
	}
	return encryption.UseRootKey(n.system, record.Id)
}

// watchRootKey periodically looks up the cluster's active root key, and writes its fingerprint to the store. At its
// next start, the node uses the fingerprint to refuse a keyfile that lacks the key (checkKeyfile). If this node's
// keyfile lacks the key now, watchRootKey fails, which stops the node. The leader of the system range stores the
// cluster's record of the key if that is missing.
func (n *Node) watchRootKey(ctx context.Context) error {
	for pause := time.Duration(0); (wait.Real{}).Sleep(ctx, pause) == nil; pause = rootKeyEvery {
		record, err := n.registry.RootKey(ctx)
		if err == nil && n.member.LeadsSystemRange() {
			record, err = n.registry.EnsureRootKey(ctx)
		}
		if err != nil {
			continue // the system range is unreachable now
		}
		if err := requireRootKey(n.keyfile, record.Fingerprint); err != nil {
			return err
		}
		known, err := n.engine.Get(keys.Store(fingerprintRecord))
		if err == nil && string(known) != record.Fingerprint {
			err = writeRecord(n.engine, fingerprintRecord, []byte(record.Fingerprint))
			n.log.Info("the cluster has switched to another root key", "key", record.Id)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// newResealer returns the worker that seals the system's records again after a change of the root key, while this
// node leads the system range.
func (n *Node) newResealer() *tenant.Resealer {
	delay := n.cfg.ResealAfter
	if delay == 0 {
		delay = resealAfter
	}
	return tenant.NewResealer(tenant.ResealerConfig{KV: n.member.SystemKV(), Service: n.keyfile,
		Records:     n.member.SystemKV(),
		IsLeader:    n.member.LeadsSystemRange,
		SkipRewrite: func(key string) bool { return key == placement.OracleKey },
		UseRootKey:  func(rootKey string) error { return encryption.UseRootKey(n.system, rootKey) },
		DrainDelay:  delay, Yield: n.member.Yield, Logger: n.log})
}
