package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/store"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// ErrKeysRefused means that a tenant's keys must not be stored in this archive.
var ErrKeysRefused = errors.New("its keys are not stored")

// ErrLocked means that a key service does not unwrap the data key of a frame.
var ErrLocked = errors.New("the keyfile or key service does not unwrap the data key")

// StoreKeys adds a tenant's wrapped keys to those that the archive has. It never replaces a data key by another.
func (w *Writer) StoreKeys(ctx context.Context, keys *internalpb.TenantKeys) error {
	a := w.archive
	stored, err := a.Keys(ctx, keys.DomainId)
	if err != nil && !errors.Is(err, store.ErrMissing) { // a damaged object may hold the only copy of an old key
		return err
	}
	for _, old := range stored.GetDeks() {
		differs := func(dek *internalpb.WrappedDek) bool { return dek.Id == old.Id && !bytes.Equal(dek.Check, old.Check) }
		if slices.ContainsFunc(keys.Deks, differs) {
			return fmt.Errorf("%w: the backups here need another data key %d, from a cluster of which this one is a copy or "+
				"a recovery, or the reverse; back this cluster up to another destination", ErrKeysRefused, old.Id)
		}
	}
	merged := encryption.MergeKeys(stored, keys)
	if gproto.Equal(merged, stored) {
		return nil
	}
	body, err := gproto.Marshal(merged)
	if err == nil {
		err = a.checkNotForgotten(ctx, keys.DomainId)
	}
	if err == nil {
		err = a.store.Put(ctx, keysName(keys.DomainId), withHeader(body))
	}
	if err != nil {
		return err
	}
	// Forget stores its mark before it deletes the keys. So either it deletes what was just stored, or the mark is seen.
	if err = a.checkNotForgotten(ctx, keys.DomainId); errors.Is(err, ErrKeysRefused) {
		if err := a.store.Delete(ctx, keysName(keys.DomainId)); err != nil {
			return fmt.Errorf("a tenant was forgotten while its keys were stored; repeat `vipkv backup forget`: %w", err)
		}
	}
	return err
}

func (a *Archive) checkNotForgotten(ctx context.Context, domain uint64) error {
	_, err := a.store.Get(ctx, forgottenName(domain))
	switch {
	case err == nil:
		return fmt.Errorf("%w: it was forgotten here during the run", ErrKeysRefused)
	case errors.Is(err, store.ErrMissing):
		return nil
	}
	return err
}

// Unlocked has those data keys of a tenant that a key service unwraps. An archive keeps retired keys, which may need a
// root key or a service that is gone. That must not lock the frames of the other keys.
type Unlocked struct {
	domains map[uint32]*encryption.Domain
	locked  map[uint32]error // each wraps ErrLocked
}

// Unlock unwraps each data key on its own. It fails if it can unwrap none. The caller must call Close.
func Unlock(ctx context.Context, service encryption.KeyService, keys *internalpb.TenantKeys) (*Unlocked, error) {
	codec, err := encryption.NewCodec()
	if err != nil {
		return nil, err
	}
	u, last := &Unlocked{map[uint32]*encryption.Domain{}, map[uint32]error{}}, encryption.ErrBadBlob
	for _, dek := range keys.Deks {
		d, err := encryption.Unlock(ctx, service, encryption.OnlyDEK(keys, dek.Id), encryption.Options{Codec: codec})
		if err != nil {
			u.locked[dek.Id], last = fmt.Errorf("%w %d; use the keyfile and key services of its time: %w", ErrLocked, dek.Id, err), err
		} else {
			u.domains[dek.Id] = d
		}
	}
	if len(u.domains) == 0 {
		return nil, last
	}
	return u, nil
}

// For returns the domain that opens a frame. Errors wrap ErrLocked or ErrDamaged.
func (u *Unlocked) For(sealed []byte) (*encryption.Domain, error) {
	dek := encryption.DEKOf(sealed)
	if u.domains[dek] == nil && u.locked[dek] == nil {
		return nil, fmt.Errorf("%w: the tenant's keys lack data key %d", ErrDamaged, dek)
	}
	return u.domains[dek], u.locked[dek]
}

// Close zeroes the keys.
func (u *Unlocked) Close() {
	for _, d := range u.domains {
		d.Close()
	}
}
