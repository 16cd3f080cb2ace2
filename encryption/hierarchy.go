package encryption

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"time"

	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// The states of a stored DEK.
	stateActive      = "active"
	stateDecryptOnly = "decrypt-only"

	// systemDomainID is the id of the system domain. It cannot collide with the id of another domain, because
	// NewTenantKeys sets the top bit of all other ids.
	systemDomainID = 1

	kekWrapInfo = "vipkv/kek/wrap/v1" // the HKDF info string for wrapping a DEK with a KEK
	checkLength = 8                   // bytes in the result of checkValue
)

// NewTenantKeys makes a tenant's keys: a random domain id, one KEK, and one DEK wrapped by the KEK. root names the root
// key of ks that wraps the KEK; empty means the default root key. The caller must store the keys before it seals any
// value.
func NewTenantKeys(
	ctx context.Context, ks KeyService, root string, tenant proto.TenantID, now time.Time,
) (*internalpb.TenantKeys, error) {
	if tenant == proto.SystemTenant {
		return nil, errors.New("cannot make keys for tenant 0: its keys are derived from the keyfile")
	}
	tk := &internalpb.TenantKeys{DomainId: newDomainID()}
	if err := addKeys(ctx, ks, root, tk, now); err != nil {
		return nil, fmt.Errorf("make keys of tenant %d: %w", tenant, err)
	}
	return tk, nil
}

func newDomainID() uint64 {
	var random [8]byte
	rand.Read(random[:])
	return binary.BigEndian.Uint64(random[:]) | 1<<63
}

// addKeys appends a new KEK and a new, active DEK to tk. The key ref of ks wraps the KEK.
func addKeys(ctx context.Context, ks KeyService, ref string, tk *internalpb.TenantKeys, now time.Time) (err error) {
	kek := make([]byte, KeyLength)
	rand.Read(kek)
	defer clear(kek)
	w := &internalpb.WrappedKek{Id: newestKEK(tk).GetId() + 1, Service: ks.Name()}
	if w.Service != KeyfileService {
		w.KeyName = ref
	}
	if w.Wrapped, w.RootVersion, err = ks.Wrap(ctx, ref, kek, kekContext(tk.DomainId, w.Id)); err != nil {
		return err
	}
	dek, err := newDEK(tk.DomainId, NewestDEK(tk)+1, w, kek, now)
	if err != nil {
		return err
	}
	tk.Keks, tk.Deks = append(tk.Keks, w), append(tk.Deks, dek)
	return nil
}

// Rewrap returns a copy of tk in which the given root key wraps all KEKs that no external service wraps. If that is
// already so, Rewrap returns tk itself.
func Rewrap(
	ctx context.Context, ks KeyService, root string, tk *internalpb.TenantKeys,
) (*internalpb.TenantKeys, error) {
	out := tk
	for i, w := range tk.Keks {
		if w.RootVersion == root || w.Service != KeyfileService {
			continue
		}
		if out == tk {
			out = pb.CloneOf(tk)
		}
		kek, err := unwrapKEK(ctx, ks, tk.DomainId, w)
		if err != nil {
			return nil, fmt.Errorf("rewrap the keys of domain %016x: %w", tk.DomainId, err)
		}
		blob, version, err := ks.Wrap(ctx, root, kek, kekContext(tk.DomainId, w.Id))
		clear(kek)
		if err != nil {
			return nil, fmt.Errorf("rewrap the keys of domain %016x: %w", tk.DomainId, err)
		}
		out.Keks[i].RootVersion, out.Keks[i].Wrapped = version, blob
	}
	return out, nil
}

// newDEK generates an active DEK and wraps it with kek. storedKEK is the stored record of kek, and supplies its id.
func newDEK(
	domain uint64, id uint32, storedKEK *internalpb.WrappedKek, kek []byte, now time.Time,
) (*internalpb.WrappedDek, error) {
	key := make([]byte, KeyLength)
	rand.Read(key)
	defer clear(key)
	dek := &internalpb.WrappedDek{
		Id: id, Suite: suiteGCM, KekId: storedKEK.Id, Check: checkValue(key),
		CreatedMs: now.UnixMilli(), State: stateActive,
	}
	wrapped, err := wrapKey(kek, kekWrapInfo, dekAAD(domain, dek), key)
	if err != nil {
		return nil, fmt.Errorf("wrap data key %d: %w", id, err)
	}
	dek.Wrapped = wrapped
	return dek, nil
}

// Unlock unwraps a tenant's keys. It passes on the errors of the KeyService, and returns ErrBadBlob if the stored keys
// are inconsistent.
func Unlock(
	ctx context.Context, ks KeyService, tk *internalpb.TenantKeys, o Options,
) (*Domain, error) {
	if tk.GetDomainId() == 0 || tk.DomainId == systemDomainID {
		return nil, fmt.Errorf("unlock tenant keys: %w: domain id %d", ErrBadBlob, tk.GetDomainId())
	}
	keks := make(map[uint32][]byte)
	var deks []DEK
	defer func() {
		for _, kek := range keks {
			clear(kek)
		}
		for _, dek := range deks {
			clear(dek.Key)
		}
	}()
	for _, w := range tk.Deks {
		if err := ensureKEK(ctx, ks, tk, w.KekId, keks); err != nil {
			return nil, fmt.Errorf("unlock domain %016x: %w", tk.DomainId, err)
		}
		dek, err := unwrapDEK(tk.DomainId, w, keks[w.KekId])
		if err != nil {
			return nil, fmt.Errorf("unlock domain %016x: %w", tk.DomainId, err)
		}
		deks = append(deks, dek)
	}
	d, err := NewDomain(tk.DomainId, deks, o)
	if err != nil {
		return nil, fmt.Errorf("unlock: %w: %w", ErrBadBlob, err)
	}
	return d, nil
}

// ensureKEK unwraps the KEK with the given id and adds it to keks, unless keks already has it.
func ensureKEK(
	ctx context.Context, ks KeyService, tk *internalpb.TenantKeys, id uint32, keks map[uint32][]byte,
) error {
	if keks[id] != nil {
		return nil
	}
	for _, w := range tk.Keks {
		if w.Id != id {
			continue
		}
		kek, err := unwrapKEK(ctx, ks, tk.DomainId, w)
		if err != nil {
			return err
		}
		keks[id] = kek
		return nil
	}
	return fmt.Errorf("%w: key-encryption key %d is missing", ErrBadBlob, id)
}

func unwrapKEK(
	ctx context.Context, ks KeyService, domain uint64, w *internalpb.WrappedKek,
) ([]byte, error) {
	ks, err := serviceNamed(ks, w.Service)
	if err != nil {
		return nil, fmt.Errorf("%w: key-encryption key %d: %w", ErrBadBlob, w.Id, err)
	}
	wrapped := Wrapped{Version: w.RootVersion, Blob: w.Wrapped}
	kek, err := ks.Unwrap(ctx, w.KeyName, wrapped, kekContext(domain, w.Id))
	if errors.Is(err, ErrBadBlob) && w.Service != KeyfileService {
		err = fmt.Errorf("%w: %w", errWrongKey, err)
	}
	if err != nil {
		return nil, fmt.Errorf("key-encryption key %d: %w", w.Id, err)
	}
	if len(kek) != KeyLength {
		clear(kek)
		return nil, fmt.Errorf("%w: key-encryption key %d has %d bytes", ErrBadBlob, w.Id, len(kek))
	}
	return kek, nil
}

// unwrapDEK unwraps a stored DEK and verifies its check value.
func unwrapDEK(domain uint64, w *internalpb.WrappedDek, kek []byte) (DEK, error) {
	if w.Suite != suiteGCM {
		return DEK{}, fmt.Errorf("%w: data key %d is for the unknown suite %d", ErrBadBlob, w.Id, w.Suite)
	}
	if w.State != stateActive && w.State != stateDecryptOnly {
		return DEK{}, fmt.Errorf("%w: data key %d is in the unknown state %q", ErrBadBlob, w.Id, w.State)
	}
	key, err := unwrapKey(kek, kekWrapInfo, dekAAD(domain, w), w.Wrapped)
	if err != nil {
		return DEK{}, fmt.Errorf("%w: data key %d", ErrBadBlob, w.Id)
	}
	if !hmac.Equal(checkValue(key), w.Check) {
		clear(key)
		return DEK{}, fmt.Errorf("%w: data key %d does not match its check value", ErrBadBlob, w.Id)
	}
	return DEK{ID: w.Id, Key: key, Active: w.State == stateActive}, nil
}

// kekContext returns the encryption context (see KeyService) that binds a wrapped KEK to its domain and its id (I4).
func kekContext(domain uint64, id uint32) map[string]string {
	return map[string]string{
		"purpose": "tenant-kek",
		"domain":  fmt.Sprintf("%016x", domain),
		"kek":     strconv.FormatUint(uint64(id), 10),
	}
}

// dekAAD returns the associated data that bind a wrapped DEK to its domain, its KEK's id, its own id and its suite
// (I4).
func dekAAD(domain uint64, w *internalpb.WrappedDek) []byte {
	aad := appendField(nil, "VIPKVDEK1")
	aad = binary.BigEndian.AppendUint64(aad, domain)
	aad = binary.BigEndian.AppendUint32(aad, w.KekId)
	aad = binary.BigEndian.AppendUint32(aad, w.Id)
	return binary.BigEndian.AppendUint32(aad, w.Suite)
}

// checkValue returns a fingerprint of a key: the first 8 bytes of HMAC-SHA256(key, "kcv").
func checkValue(key []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("kcv"))
	return mac.Sum(nil)[:checkLength]
}

// SystemDomain returns the domain of tenant 0. Its DEKs are not stored, but derived from the root keys: DEK 1 from root
// key k1, DEK 2 from k2, and so on. So a cluster needs only the keyfile to start and to read its own records. Until
// UseRootKey is called, the domain seals with the DEK derived from the root key that Keyfile.Active returns.
func SystemDomain(k *Keyfile, o Options) (*Domain, error) {
	deks := make([]DEK, len(k.roots))
	for i, root := range k.roots {
		key := k.derive(i, "vipkv/keyfile/system-dek/v1")
		defer clear(key)
		deks[i] = DEK{ID: root.number, Key: key, Active: root.id == k.active}
	}
	d, err := NewDomain(systemDomainID, deks, o)
	if err != nil {
		return nil, fmt.Errorf("system domain: %w", err)
	}
	return d, nil
}

// UseRootKey makes the system domain seal with the DEK derived from the given root key from now on. The other DEKs are
// used only to open existing values.
func UseRootKey(system *Domain, id string) error {
	number, err := keyNumber(id)
	if err != nil {
		return err
	}
	return system.activate(number)
}
