package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// ErrKeysRefused means that a tenant's keys must not be stored in this archive.
var ErrKeysRefused = errors.New("its keys are not stored")

// KeysWriter stores the wrapped keys of one tenant in one run.
type KeysWriter struct {
	// Damage, if not nil, says why the keys of the tenant's newest part cannot be read. Its chain should end.
	Damage error

	w        *Writer
	previous *internalpb.TenantKeys // of the newest part; nil if there are none
	// The incremental part may refer to previousRef, unless it is zero.
	previousRef KeysRef
	stored      []KeysRef // by this run
}

// Keys begins to store a tenant's keys. It reads those that the tenant's newest part needs, so that a run never depends on
// keys that are damaged or missing.
func (w *Writer) Keys(ctx context.Context, tip Tip) (k *KeysWriter, err error) {
	k = &KeysWriter{w: w}
	if p := tip.Newest; p != nil {
		refs := p.keysRefs()
		ref := refs[len(refs)-1]
		if k.previous, err = w.archive.readKeys(ctx, p.Domain, ref); unusable(err) {
			k.Damage, err = err, nil
		} else if p == tip.Part {
			k.previousRef = ref
		}
	}
	return k, err
}

// Store makes a part refer to a tenant's wrapped keys, given in their encoding. It returns them decoded. A full part
// refers only to objects of its own run (I2). An incremental part refers to that of its predecessor while the keys stay
// the same.
func (k *KeysWriter) Store(ctx context.Context, p *Part, encoded []byte) (*internalpb.TenantKeys, error) {
	keys, ref := new(internalpb.TenantKeys), KeysRef{k.w.run.To, sumOfKeys(encoded)}
	if gproto.Unmarshal(encoded, keys) != nil || keys.DomainId != p.Domain {
		return nil, fmt.Errorf("%w: the cluster has not sent them", ErrKeysRefused)
	}
	if p.From != 0 && k.previousRef.sum == ref.sum {
		ref = k.previousRef
	} else if !slices.Contains(k.stored, ref) {
		if err := k.put(ctx, keys, ref, encoded); err != nil {
			return nil, err
		}
		k.stored = append(k.stored, ref)
	}
	if !slices.Contains(p.Keys, ref) {
		p.Keys = append(p.Keys, ref)
	}
	return keys, nil
}

func (k *KeysWriter) put(ctx context.Context, keys *internalpb.TenantKeys, ref KeysRef, encoded []byte) error {
	for _, old := range k.previous.GetDeks() {
		differs := func(dek *internalpb.WrappedDek) bool { return dek.Id == old.Id && !bytes.Equal(dek.Check, old.Check) }
		if slices.ContainsFunc(keys.Deks, differs) {
			return fmt.Errorf("%w: the backups here need another data key %d, from a cluster of which this one is a copy or "+
				"a recovery, or the reverse; back this cluster up to another destination", ErrKeysRefused, old.Id)
		}
	}
	a, name := k.w.archive, ref.name(keys.DomainId)
	if k.previous == nil && len(k.stored) == 0 {
		if err := a.guard(ctx, keys.DomainId); err != nil {
			return err
		}
	}
	k.w.mu.Lock()
	k.w.keys = append(k.w.keys, name)
	k.w.mu.Unlock()
	if err := a.store.Put(ctx, name, withHeader(encoded)); err != nil {
		return err
	}
	// Forget stores its mark before it deletes the keys. So either it deletes what was just stored, or the mark is seen.
	if forgotten, err := a.store.Has(ctx, forgottenName(keys.DomainId)); !forgotten {
		return err
	}
	if err := a.store.Delete(ctx, name); err != nil {
		return fmt.Errorf("a tenant was forgotten while its keys were stored; repeat `vipkv backup forget`: %w", err)
	}
	return fmt.Errorf("%w: it was forgotten here during the run", ErrKeysRefused)
}

// guard stores an empty object where format 1 has a tenant's keys, unless there is one. No chain needs it. A job that
// knows only format 1 reads no manifest without that object, and so would not notice that it must refuse the archive.
func (a *Archive) guard(ctx context.Context, domain uint64) error {
	return a.putOnce(ctx, KeysRef{}.name(domain), withHeader(nil))
}
