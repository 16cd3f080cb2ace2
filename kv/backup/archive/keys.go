package archive

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// ErrLocked means that a key service does not unwrap the data key of a frame.
var ErrLocked = errors.New("the keyfile or key service does not unwrap the data key")

// KeysRef names an object with a tenant's wrapped keys. The zero value names the one object of format 1.
type KeysRef struct {
	run proto.Timestamp // that has stored it
	sum uint64          // the start of the SHA-256 sum of its body
}

func sumOfKeys(body []byte) uint64 {
	sum := sha256.Sum256(body)
	return binary.BigEndian.Uint64(sum[:])
}

// MarshalText implements encoding.TextMarshaler.
func (r KeysRef) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%016x-%016x", uint64(r.run), r.sum), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (r *KeysRef) UnmarshalText(text []byte) error {
	left, right, _ := strings.Cut(string(text), "-")
	run, runOK := parseHex(left)
	sum, sumOK := parseHex(right)
	if *r = (KeysRef{proto.Timestamp(run), sum}); !runOK || !sumOK || run == 0 {
		return fmt.Errorf("%q names no keys", text)
	}
	return nil
}

func (r KeysRef) name(domain uint64) string {
	if r == (KeysRef{}) {
		return keysFolder + DomainText(domain)
	}
	return fmt.Sprintf("%s%016x-%016x-%016x", keysFolder, domain, uint64(r.run), r.sum)
}

// parseKeysName is the inverse of KeysRef.name.
func parseKeysName(name string) (domain uint64, ref KeysRef, ok bool) {
	digits, rest, hasRef := strings.Cut(strings.TrimPrefix(name, keysFolder), "-")
	domain, ok = parseHex(digits)
	ok = ok && (!hasRef || ref.UnmarshalText([]byte(rest)) == nil)
	return domain, ref, ok
}

// isGuard reports whether an object among the keys is the empty one that Writer.guard stores.
func isGuard(o store.Object) bool { return o.Size == int64(headerBytes) }

func (p *Part) keysRefs() []KeysRef {
	if len(p.Keys) == 0 {
		return []KeysRef{{}}
	}
	return p.Keys
}

// readKeys returns the content of one object with wrapped keys.
func (a *Archive) readKeys(ctx context.Context, domain uint64, ref KeysRef) (*internalpb.TenantKeys, error) {
	body, err := a.get(ctx, ref.name(domain))
	if err != nil {
		return nil, err
	}
	keys := new(internalpb.TenantKeys)
	if gproto.Unmarshal(body, keys) != nil || keys.DomainId != domain || ref != (KeysRef{}) && ref.sum != sumOfKeys(body) {
		return nil, a.wrap(ref.name(domain), fmt.Errorf("%w: it does not hold this tenant's keys", ErrDamaged))
	}
	return keys, nil
}

// Keys is all the wrapped keys of a tenant that an archive has. A data key may be there in several wrappings, as by the
// root keys before and after a rotation. Any of them opens its frames.
type Keys struct {
	wrappings map[uint32][]*internalpb.TenantKeys // by data key, the newest first; each has only that data key
	unread    error                               // why an object of which there is no other copy cannot be read
}

// Keys reads a tenant's wrapped keys. It fails if none can be read.
func (a *Archive) Keys(ctx context.Context, s *Summary) (*Keys, error) {
	k, read := &Keys{wrappings: map[uint32][]*internalpb.TenantKeys{}}, map[uint64]error{}
	for _, use := range slices.Backward(s.keys) {
		if err, tried := read[use.ref.sum]; tried && err == nil {
			continue
		}
		keys, err := a.readKeys(ctx, s.Domain, use.ref)
		if read[use.ref.sum] = err; err != nil && !unusable(err) {
			return nil, err
		}
		for _, dek := range keys.GetDeks() {
			k.add(dek.Id, encryption.OnlyDEK(keys, dek.Id))
		}
	}
	for _, use := range s.keys {
		k.unread = cmp.Or(k.unread, read[use.ref.sum])
	}
	if len(k.wrappings) == 0 {
		return nil, k.lacks(0)
	}
	return k, nil
}

func (k *Keys) add(dek uint32, wrapping *internalpb.TenantKeys) {
	wrapping.Generation, wrapping.Former = 0, nil // they differ between copies, and are not needed to unwrap
	if !slices.ContainsFunc(k.wrappings[dek], func(w *internalpb.TenantKeys) bool { return gproto.Equal(w, wrapping) }) {
		k.wrappings[dek] = append(k.wrappings[dek], wrapping)
	}
}

// lacks returns the error for a data key that is not there.
func (k *Keys) lacks(dek uint32) error {
	return cmp.Or(k.unread, fmt.Errorf("%w: the tenant's keys lack data key %d", ErrDamaged, dek))
}

// For returns the wrappings of the data key that has sealed a frame, the newest first, or an error if there is none.
func (k *Keys) For(sealed []byte) ([]*internalpb.TenantKeys, error) {
	dek := encryption.DEKOf(sealed)
	if len(k.wrappings[dek]) == 0 {
		return nil, k.lacks(dek)
	}
	return k.wrappings[dek], nil
}

// Unlocked has those data keys of a tenant that a key service unwraps. An archive keeps retired keys, which may need a
// root key or a service that is gone. That must not lock the frames of the other keys.
type Unlocked struct {
	keys    *Keys
	domains map[uint32][]*encryption.Domain // copies of a cluster may each have made a data key with the same id
	locked  map[uint32]error                // each wraps ErrLocked
}

// Unlock unwraps each data key on its own. It fails if it can unwrap none. The caller must call Close.
func (k *Keys) Unlock(ctx context.Context, service encryption.KeyService) (*Unlocked, error) {
	codec, err := encryption.NewCodec()
	if err != nil {
		return nil, err
	}
	u, last := &Unlocked{k, map[uint32][]*encryption.Domain{}, map[uint32]error{}}, encryption.ErrBadBlob
	for _, dek := range slices.Sorted(maps.Keys(k.wrappings)) {
		unwrapped := map[string]bool{} // by check value
		for _, wrapping := range k.wrappings[dek] {
			if check := string(wrapping.Deks[0].Check); unwrapped[check] {
				continue
			} else if d, err := encryption.Unlock(ctx, service, wrapping, encryption.Options{Codec: codec}); err == nil {
				unwrapped[check], u.domains[dek] = true, append(u.domains[dek], d)
			} else if u.locked[dek] == nil {
				u.locked[dek], last = fmt.Errorf("%w %d; use the keyfile and key services of its time: %w", ErrLocked, dek, err), err
			}
		}
	}
	if len(u.domains) == 0 {
		return nil, last
	}
	return u, nil
}

// Open calls open with the domain that has sealed a frame. The error wraps ErrLocked if that is not unwrapped.
func (u *Unlocked) Open(sealed []byte, open func(*encryption.Domain) error) error {
	dek := encryption.DEKOf(sealed)
	err := cmp.Or(u.locked[dek], u.keys.lacks(dek))
	for _, d := range u.domains[dek] {
		if err = open(d); err == nil {
			break
		}
	}
	return err
}

// Close zeroes the keys.
func (u *Unlocked) Close() {
	for _, domains := range u.domains {
		for _, d := range domains {
			d.Close()
		}
	}
}
