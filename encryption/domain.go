package encryption

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// KeyLength is the length of every key in this package, in bytes.
const KeyLength = 32

// subkeyInfo is the start of the HKDF info string for subkeys.
const subkeyInfo = "vipkv/envelope/v1"

// DEK is an unwrapped data encryption key.
type DEK struct {
	ID  uint32 // not 0
	Key []byte // KeyLength bytes
	// Active is true if the key may seal new values. If NewDomain gets several active keys, it uses the last one.
	Active bool
}

// Options configures a Domain. The zero value is valid.
type Options struct {
	// Now returns the time. Default: time.Now.
	Now func() time.Time
	// Codec should be shared by all domains of a process. Default: a new one.
	Codec *Codec
	// SealsPerSubkey is the maximum number of values that one subkey seals. Default and maximum: 2^28, which keeps the
	// probability that two random nonces collide below 2^-40. A value counts once more for each full 4 KiB, so a subkey
	// encrypts at most about 1 TiB.
	SealsPerSubkey int64
	// SubkeyAge is how long a subkey is used for sealing. Readers must derive and cache each subkey, so a short time makes
	// old data slow. The cipher's limits rest on SealsPerSubkey alone. Default: 30 days.
	SubkeyAge time.Duration
	// CachedSubkeys is how many subkeys are cached for opening, 0.9 KiB each. A miss costs up to 10 microseconds.
	// Default: 128, but 65,536 for the domains of a Keyring, which KeyringConfig.SubkeyBytes bounds together.
	CachedSubkeys int

	pool *subkeyPool // shared by the domains of a Keyring; nil: only CachedSubkeys applies
}

const (
	// maxSeals is the default and the maximum of Options.SealsPerSubkey.
	maxSeals = 1 << 28
	// sealBytes is the length that counts as one more seal.
	sealBytes = 4 << 10
)

func (o Options) withDefaults() (Options, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.SealsPerSubkey <= 0 || o.SealsPerSubkey > maxSeals {
		o.SealsPerSubkey = maxSeals
	}
	if o.SubkeyAge <= 0 {
		o.SubkeyAge = 30 * 24 * time.Hour
	}
	if o.CachedSubkeys <= 0 {
		o.CachedSubkeys = 128
	}
	if o.Codec == nil {
		c, err := NewCodec()
		if err != nil {
			return o, err
		}
		o.Codec = c
	}
	return o, nil
}

// Domain holds one tenant's unwrapped keys. It seals and opens the tenant's values. Safe for concurrent use.
type Domain struct {
	// Immutable after NewDomain.
	id      uint64
	opts    Options
	subkeys *subkeyCache

	active  atomic.Uint32          // id of the DEK that seals; changed under mu
	sealing atomic.Pointer[subkey] // the subkey that seals; nil until Seal derives one

	mu struct { // never held across I/O
		sync.Mutex
		closed bool
		keys   *secrets
	}
}

// secrets holds the DEKs by id. It is separate from Domain, so that runtime.AddCleanup can zero the keys once the
// Domain is unreachable.
type secrets struct {
	keys    map[uint32]*[KeyLength]byte
	subkeys *subkeyCache // Domain.subkeys
}

func (s *secrets) wipe() {
	for _, k := range s.keys {
		clear(k[:])
	}
	s.subkeys.close()
}

// subkeyID holds the fields of an envelope's header from which its subkey is derived.
type subkeyID struct {
	suite byte
	dek   uint32
	salt  [saltLength]byte
}

// subkey is the key that a domain seals with. It is derived from a DEK.
type subkey struct {
	id           subkeyID
	aead         cipher.AEAD
	header       [headerLength]byte // the header for its envelopes, without flagZstd
	sealingSince time.Time          // when it began to seal
	seals        atomic.Int64       // how much of Options.SealsPerSubkey it has used
}

// NewDomain makes a domain from unwrapped keys, which it copies. At least one of them must be active.
func NewDomain(domainID uint64, deks []DEK, o Options) (*Domain, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if domainID == 0 {
		return nil, errors.New("key domain: the id must not be 0")
	}
	if o.pool == nil {
		o.pool = &subkeyPool{limit: o.CachedSubkeys}
	}
	d := &Domain{id: domainID, opts: o, subkeys: &subkeyCache{pool: o.pool, limit: o.CachedSubkeys}}
	keys := &secrets{keys: make(map[uint32]*[KeyLength]byte, len(deks)), subkeys: d.subkeys}
	for _, dek := range deks {
		if err := keys.add(dek); err != nil {
			keys.wipe()
			return nil, fmt.Errorf("key domain %016x: %w", domainID, err)
		}
		if dek.Active {
			d.active.Store(dek.ID)
		}
	}
	if d.active.Load() == 0 {
		keys.wipe()
		return nil, fmt.Errorf("key domain %016x: no active data key", domainID)
	}
	d.mu.keys = keys
	runtime.AddCleanup(d, (*secrets).wipe, keys)
	return d, nil
}

func (s *secrets) add(dek DEK) error {
	if dek.ID == 0 {
		return errors.New("the id of a data key must not be 0")
	}
	if len(dek.Key) != KeyLength {
		return fmt.Errorf("data key %d has %d bytes, not %d", dek.ID, len(dek.Key), KeyLength)
	}
	if s.keys[dek.ID] != nil {
		return fmt.Errorf("duplicate data key id %d", dek.ID)
	}
	s.keys[dek.ID] = (*[KeyLength]byte)(append([]byte(nil), dek.Key...))
	return nil
}

// ID returns the domain's id, which is part of the associated data of each envelope.
func (d *Domain) ID() uint64 { return d.id }

// ActiveDEK returns the id of the DEK that seals new values.
func (d *Domain) ActiveDEK() uint32 { return d.active.Load() }

// activate selects the DEK that seals new values from now on.
func (d *Domain) activate(dek uint32) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.closed {
		return closedError()
	}
	if d.mu.keys.keys[dek] == nil {
		return fmt.Errorf("key domain %016x has no data key %d", d.id, dek)
	}
	if d.active.Swap(dek) != dek {
		d.sealing.Store(nil) // the next Seal derives a subkey of the new DEK
	}
	return nil
}

// Close zeroes the keys. Later calls of Seal and Open fail with ErrClosed; concurrent ones may still succeed.
func (d *Domain) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.closed = true
	d.mu.keys.wipe()
	d.sealing.Store(nil)
}

// sealingKey returns the subkey for a value of the given length, and counts the value against the subkey's limit. If the current
// subkey is too old or has reached that limit, sealingKey first replaces it (I3).
func (d *Domain) sealingKey(length int) (*subkey, error) {
	now, seals := d.opts.Now(), min(1+int64(length/sealBytes), d.opts.SealsPerSubkey)
	for {
		k := d.sealing.Load()
		if k != nil && now.Sub(k.sealingSince) < d.opts.SubkeyAge &&
			k.seals.Add(seals) <= d.opts.SealsPerSubkey {
			return k, nil
		}
		if err := d.rotateSubkey(k, now); err != nil {
			return nil, err
		}
	}
}

// rotateSubkey replaces the given sealing subkey with a fresh one, unless another caller has already replaced it.
func (d *Domain) rotateSubkey(old *subkey, now time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.closed {
		return closedError()
	}
	if d.sealing.Load() != old {
		return nil
	}
	id := subkeyID{suite: sealSuite, dek: d.active.Load()}
	rand.Read(id.salt[:])
	aead, err := d.derive(id, d.mu.keys.keys[id.dek])
	if err != nil {
		return err
	}
	k := &subkey{id: id, aead: aead, sealingSince: now}
	h := header{suite: id.suite, flags: flagStartTS, dek: id.dek, salt: id.salt}
	h.encode(&k.header)
	d.subkeys.add(id, aead)
	d.sealing.Store(k)
	return nil
}

// openingKey returns the subkey for opening an envelope. It derives and caches the subkey if necessary.
func (d *Domain) openingKey(id subkeyID) (cipher.AEAD, error) {
	if k := d.sealing.Load(); k != nil && k.id == id {
		return k.aead, nil
	}
	if aead := d.subkeys.get(id); aead != nil {
		return aead, nil
	}
	dek, err := d.copyDEK(id.dek)
	if err != nil {
		return nil, err
	}
	defer clear(dek[:])
	aead, err := d.derive(id, dek)
	if err != nil {
		return nil, err
	}
	d.subkeys.add(id, aead)
	return aead, nil
}

// copyDEK lets a reader derive a subkey without the lock, for which Close would wait. The caller must zero the copy.
func (d *Domain) copyDEK(id uint32) (*[KeyLength]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.closed {
		return nil, closedError()
	}
	dek := d.mu.keys.keys[id]
	if dek == nil {
		return nil, &IntegrityError{Domain: d.id, DEK: id, UnknownDEK: true, Reason: "unknown data key"}
	}
	return new(*dek), nil
}

// derive derives a subkey. The HKDF info string binds it to the suite, domain and DEK.
func (d *Domain) derive(id subkeyID, dek *[KeyLength]byte) (cipher.AEAD, error) {
	if id.suite != suiteGCM {
		aead, err := otherSuite(id.suite)
		if err != nil {
			return nil, &IntegrityError{Domain: d.id, DEK: id.dek, Reason: err.Error()}
		}
		return aead, nil
	}
	info := append([]byte(subkeyInfo), id.suite)
	info = binary.BigEndian.AppendUint64(info, d.id)
	info = binary.BigEndian.AppendUint32(info, id.dek)
	aead, err := deriveAEAD(dek[:], id.salt[:], string(info))
	if err != nil {
		return nil, fmt.Errorf("derive subkey of data key %d: %w", id.dek, err)
	}
	return aead, nil
}

// deriveAEAD returns AES-256-GCM under the key HKDF-SHA256(secret, salt, info). The cipher generates a random nonce for
// each ciphertext and prepends it.
func deriveAEAD(secret, salt []byte, info string) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, secret, salt, info, KeyLength)
	if err != nil {
		return nil, err
	}
	defer clear(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
