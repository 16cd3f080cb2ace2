package encryption

import (
	"context"
	"fmt"
	"slices"
	"time"

	pb "google.golang.org/protobuf/proto"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// StageKeys is the first step of a rotation. It returns a copy of tk with a new KEK, which the named service wraps, and
// a new DEK that does not seal yet. ref names the service's key. For the keyfile, it is the id of a root key. For an
// external service, empty means the key that the tenant has there, or a new one that is named after its domain.
func StageKeys(
	ctx context.Context, ks KeyService, service, ref string, tk *internalpb.TenantKeys, now time.Time,
) (*internalpb.TenantKeys, error) {
	out := nextGeneration(tk)
	var err error
	if service == KeyfileService {
		err = addKeys(ctx, ks, ref, out, now)
	} else {
		err = stageExternalKeys(ctx, ks, service, ref, out, now)
	}
	if err != nil {
		return nil, fmt.Errorf("make new keys for domain %016x: %w", tk.DomainId, err)
	}
	out.Deks[len(out.Deks)-1].State = stateDecryptOnly
	return out, nil
}

// ActivateNewest is the second step. It returns a copy of tk in which the newest DEK seals. All nodes must have loaded
// that DEK.
func ActivateNewest(tk *internalpb.TenantKeys) *internalpb.TenantKeys {
	out, newest := nextGeneration(tk), NewestDEK(tk)
	for _, dek := range out.Deks {
		if dek.State = stateDecryptOnly; dek.Id == newest {
			dek.State = stateActive
		}
	}
	return out
}

// RetireOlder is the last step. It returns a copy of tk with only the newest KEK and DEK. No stored value may need the
// others. If another holder (a service and its key) wrapped them, it is added to tk.Former.
func RetireOlder(tk *internalpb.TenantKeys, now time.Time) *internalpb.TenantKeys {
	out, dek := nextGeneration(tk), NewestDEK(tk)
	kek := newestKEK(out)
	for _, old := range out.Keks {
		if old.Service == kek.Service && old.KeyName == kek.KeyName {
			continue
		}
		out.Former = slices.DeleteFunc(out.Former, func(f *internalpb.FormerHolder) bool {
			return f.Service == old.Service && f.KeyName == old.KeyName
		})
		out.Former = append(out.Former, &internalpb.FormerHolder{Service: old.Service, KeyName: old.KeyName,
			MadeBy: old.MadeBy, Address: old.Address, UntilMs: now.UnixMilli()})
	}
	out.Keks = []*internalpb.WrappedKek{kek}
	out.Deks = slices.DeleteFunc(out.Deks, func(d *internalpb.WrappedDek) bool { return d.Id != dek })
	return out
}

func nextGeneration(tk *internalpb.TenantKeys) *internalpb.TenantKeys {
	out := pb.CloneOf(tk)
	out.Generation++
	return out
}

// NewestDEK returns the highest id of a DEK in tk. Each rotation uses a higher one.
func NewestDEK(tk *internalpb.TenantKeys) (id uint32) {
	for _, dek := range tk.GetDeks() {
		id = max(id, dek.Id)
	}
	return id
}

// IsActive reports whether a stored DEK seals new values.
func IsActive(dek *internalpb.WrappedDek) bool { return dek.State == stateActive }

// newestKEK returns the KEK with the highest id, or nil.
func newestKEK(tk *internalpb.TenantKeys) (newest *internalpb.WrappedKek) {
	for _, w := range tk.GetKeks() {
		if w.Id > newest.GetId() {
			newest = w
		}
	}
	return newest
}

// OnlyDEK returns keys with which Unlock unwraps just one DEK of tk, and needs no other KEK or service. They have no DEK
// if tk lacks that one.
func OnlyDEK(tk *internalpb.TenantKeys, id uint32) *internalpb.TenantKeys {
	out := pb.CloneOf(tk)
	out.Deks = slices.DeleteFunc(out.Deks, func(d *internalpb.WrappedDek) bool { return d.Id != id })
	for _, dek := range out.Deks {
		dek.State = stateActive
		out.Keks = slices.DeleteFunc(out.Keks, func(w *internalpb.WrappedKek) bool { return w.Id != dek.KekId })
	}
	return out
}

// DEKOf returns the id of the DEK that an envelope names, or 0 if its header is invalid.
func DEKOf(envelope []byte) uint32 {
	h, _ := parseHeader(envelope)
	return h.dek
}

// SealedBy is DEKOf, for packages that know a Domain only through an interface.
func (d *Domain) SealedBy(envelope []byte) uint32 { return DEKOf(envelope) }

// Reseal appends to dst an envelope with the same content as the given one, sealed with the active DEK. The content is
// not compressed again, so the length stays the same.
func (d *Domain) Reseal(dst []byte, m Meta, envelope []byte) ([]byte, error) {
	h, reason := parseHeader(envelope)
	if reason != "" {
		return nil, &IntegrityError{Domain: d.id, DEK: h.dek, Reason: reason}
	}
	from, err := d.openingKey(subkeyID{suite: h.suite, dek: h.dek, salt: h.salt})
	if err != nil {
		return nil, err
	}
	to, err := d.sealingKey(len(envelope) - Overhead)
	if err != nil {
		return nil, err
	}
	s := d.opts.Codec.get()
	defer d.opts.Codec.put(s)
	s.aad = appendAAD(s.aad[:0], d.id, m, envelope[:headerLength])
	if s.compressed, err = from.Open(s.compressed[:0], nil, envelope[headerLength:], s.aad); err != nil {
		return nil, &IntegrityError{Domain: d.id, DEK: h.dek, Reason: "the tag does not match"}
	}
	header := to.header
	header[flagsOffset] |= h.flags & flagZstd
	s.aad = appendAAD(s.aad[:0], d.id, m, header[:])
	return to.aead.Seal(append(dst, header[:]...), nil, s.compressed, s.aad), nil
}

// adopt adds the DEKs of a newer domain with the same id to d, and makes d seal as that one does. Commands in flight
// that hold d thus follow a rotation. d keeps its retired DEKs, because an open view may still show their envelopes.
// adopt returns false if d is closed. The caller must be the only user of newer.
func (d *Domain) adopt(newer *Domain) bool {
	d.mu.Lock()
	if !d.mu.closed {
		for id, key := range newer.mu.keys.keys {
			if d.mu.keys.keys[id] == nil {
				d.mu.keys.keys[id] = new(*key)
			}
		}
	}
	d.mu.Unlock()
	return d.activate(newer.ActiveDEK()) == nil
}
