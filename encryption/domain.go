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
	// probability that two random nonces collide below 2^-40.
	SealsPerSubkey int64
	// SubkeyAge is how long a subkey is used for sealing. Default: 1 hour.
	SubkeyAge time.Duration
	// CachedSubkeys is how many subkeys are cached for opening, 0.8 KiB each. A miss costs about 2 microseconds.
	// Default: 32.
	CachedSubkeys int

	budget *subkeyBudget // shared by the domains of a Keyring; nil: only CachedSubkeys applies
}

// maxSeals is the default and the maximum of Options.SealsPerSubkey.
const maxSeals = 1 << 28

func (o Options) withDefaults() (Options, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.SealsPerSubkey <= 0 || o.SealsPerSubkey > maxSeals {
		o.SealsPerSubkey = maxSeals
	}
	if o.SubkeyAge <= 0 {
		o.SubkeyAge = time.Hour
	}
	if o.CachedSubkeys <= 0 {
		o.CachedSubkeys = 32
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
	id   uint64
	opts Options

	active  atomic.Uint32          // id of the DEK that seals; changed under mu
	sealing atomic.Pointer[subkey] // the subkey that seals; nil until Seal derives one

	mu struct { // never held across I/O
		sync.Mutex
		closed  bool
		keys    *secrets
		subkeys map[subkeyID]*subkey // cache, at most Options.CachedSubkeys
		tick    uint64               // counts uses of the cache, to find the least recently used subkey
	}
}

// secrets holds the DEKs by id. It is separate from Domain, so that runtime.AddCleanup can zero the keys once the
// Domain is unreachable.
type secrets struct {
	keys map[uint32]*[KeyLength]byte
	// borrowed is the number of subkeys that the domain has taken from budget. wipe gives them back.
	borrowed int
	budget   *subkeyBudget
}

func (s *secrets) wipe() {
	for _, k := range s.keys {
		clear(k[:])
	}
	s.budget.giveBack(s.borrowed)
	s.borrowed = 0
}

// subkeyID holds the fields of an envelope's header from which its subkey is derived.
type subkeyID struct {
	suite byte
	dek   uint32
	salt  [saltLength]byte
}

// subkey is a key that is derived from a DEK and encrypts values. The fields header, sealingSince and seals are used
// for sealing; they are zero in a subkey that was derived only to open envelopes.
type subkey struct {
	id           subkeyID
	aead         cipher.AEAD
	header       [headerLength]byte // the header for its envelopes, without flagZstd
	sealingSince time.Time          // when it began to seal
	seals        atomic.Int64       // how many values it has sealed
	lastUsed     uint64             // Domain.mu.tick at the last use; guarded by Domain.mu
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
	d := &Domain{id: domainID, opts: o}
	keys := &secrets{keys: make(map[uint32]*[KeyLength]byte, len(deks)), budget: o.budget}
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
	d.mu.subkeys = make(map[subkeyID]*subkey)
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
	d.mu.subkeys = nil
	d.sealing.Store(nil)
}

// sealingKey returns the subkey for one call of Seal, and counts the call against the subkey's limit. If the current
// subkey is too old or has reached that limit, sealingKey first replaces it (I3).
func (d *Domain) sealingKey() (*subkey, error) {
	now := d.opts.Now()
	for {
		k := d.sealing.Load()
		if k != nil && now.Sub(k.sealingSince) < d.opts.SubkeyAge &&
			k.seals.Add(1) <= d.opts.SealsPerSubkey {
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
	k, err := d.deriveLocked(id)
	if err != nil {
		return err
	}
	k.sealingSince = now
	h := header{suite: id.suite, flags: flagStartTS, dek: id.dek, salt: id.salt}
	h.encode(&k.header)
	d.cacheLocked(k)
	d.sealing.Store(k)
	return nil
}

// openingKey returns the subkey for opening an envelope. It derives and caches the subkey if necessary.
func (d *Domain) openingKey(id subkeyID) (*subkey, error) {
	if k := d.sealing.Load(); k != nil && k.id == id {
		return k, nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.closed {
		return nil, closedError()
	}
	if k := d.mu.subkeys[id]; k != nil {
		d.mu.tick++
		k.lastUsed = d.mu.tick
		return k, nil
	}
	if d.mu.keys.keys[id.dek] == nil {
		return nil, &IntegrityError{
			Domain: d.id, DEK: id.dek, UnknownDEK: true, Reason: "unknown data key",
		}
	}
	k, err := d.deriveLocked(id)
	if err != nil {
		return nil, err
	}
	d.cacheLocked(k)
	return k, nil
}

// deriveLocked derives a subkey. The HKDF info string binds it to the suite, domain and DEK.
func (d *Domain) deriveLocked(id subkeyID) (*subkey, error) {
	if id.suite != suiteGCM {
		aead, err := otherSuite(id.suite)
		if err != nil {
			return nil, &IntegrityError{Domain: d.id, DEK: id.dek, Reason: err.Error()}
		}
		return &subkey{id: id, aead: aead}, nil
	}
	info := append([]byte(subkeyInfo), id.suite)
	info = binary.BigEndian.AppendUint64(info, d.id)
	info = binary.BigEndian.AppendUint32(info, id.dek)
	aead, err := deriveAEAD(d.mu.keys.keys[id.dek][:], id.salt[:], string(info))
	if err != nil {
		return nil, fmt.Errorf("derive subkey of data key %d: %w", id.dek, err)
	}
	return &subkey{id: id, aead: aead}, nil
}

// cacheLocked caches k and evicts the least recently used subkey when the cache is full. The cache is small, so the
// linear search costs little compared with deriving a subkey.
func (d *Domain) cacheLocked(k *subkey) {
	for !d.roomForSubkeyLocked() {
		var oldest *subkey
		for _, o := range d.mu.subkeys {
			if oldest == nil || o.lastUsed < oldest.lastUsed {
				oldest = o
			}
		}
		delete(d.mu.subkeys, oldest.id)
	}
	d.mu.tick++
	k.lastUsed = d.mu.tick
	d.mu.subkeys[k.id] = k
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
