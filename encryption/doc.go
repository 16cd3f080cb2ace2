// Package encryption seals values into envelopes and manages the keys: a root key wraps key-encryption keys (KEK), a
// KEK wraps data encryption keys (DEK), and subkeys derived from a DEK encrypt the values. To seal is to encrypt and
// authenticate; to open is the reverse. Each tenant has its own set of keys, called its domain.
//
// Package txn/mvcc seals every value here before it is proposed, and there is no way to store a value unsealed. Keys,
// stream names, timestamps and sizes are not encrypted. The replay of a complete older record (same key, expiry and
// start timestamp) and the rollback of a whole store are not detected.
//
// The life of one value. (1) Keyring.Domain returns the tenant's Domain: from its cache, or by loading the tenant's
// wrapped keys and calling Unlock, which asks the KeyService to unwrap the KEK and opens the DEKs with it. (2) On the
// range's leader Domain.Seal compresses the value if that saves space, takes the current subkey, which is HKDF of the
// DEK and a random prefix, and seals with AES-256-GCM under a random nonce. Header, domain id, key, expiry and start
// timestamp are authenticated. (3) The envelope is proposed, stored, copied and backed up. (4) Domain.Open on the
// serving replica reads DEK id and prefix from the header, derives the subkey or finds it in its cache, authenticates,
// decrypts and decompresses.
//
// The envelope, version 1, 48 bytes longer than the (compressed) value in it:
//
//	 0   1  0xE1: envelope, version 1
//	 1   1  suite: 0x01 is HKDF-SHA256 and AES-256-GCM; 0x7F is the null cipher of test builds (NullCipher)
//	 2   1  flags: 0x01 compressed with zstd; 0x08 the start timestamp is bound (always set)
//	 3   1  schema of the associated data: 1
//	 4   4  id of the DEK, big endian, never 0
//	 8  12  prefix: the salt of the subkey
//	20  12  nonce
//	32   n  ciphertext
//	   16  tag
//
// The associated data are these fields, each preceded by its length in 4 bytes: "VIPKVENC1", domain id (8), key, start
// timestamp (8), expiry (8), bytes 0 to 19 of the header.
//
// Invariants.
//   - I1. A header byte that this version does not know is an error. Open never takes such bytes for plaintext.
//   - I2. Open returns bytes only after the tag has been verified. Otherwise it returns an *IntegrityError.
//   - I3. A subkey seals at most Options.SealsPerSubkey values, for at most Options.SubkeyAge. Its random prefix is
//     drawn when it is made, so no two processes share a sealing subkey.
//   - I4. Two tenants never share a DEK or a KEK. A DEK opens only under its domain and id, a KEK only under its
//     domain.
//   - I5. Open inflates a value to at most MaxInflated bytes.
//   - I6. No lock is held across the loader or the key service.
//   - I7. If the key service denies a key, its cached copy is dropped at once. If the service is unreachable, the copy
//     is dropped after KeyringConfig.Hard. Only that tenant's requests fail.
//
// The keyfile holds root keys by id. Each root key opens the keys and values that it has wrapped or sealed. The active
// one wraps KEKs and seals the system's values; the cluster records which one is active. To replace a root key, add a
// new one to the file of every node (AddRootKey), make it the active one, which wraps and seals everything again
// (Rewrap), and then remove the old one (RemoveRootKey).
//
// Goroutines and locks. A Domain has one mutex, for its cache of subkeys. Keyring.mu guards the entries. A load runs
// in a goroutine of singleflight that ends within KeyringConfig.LoadTimeout; Keyring.Run owns the refresh loop.
// Domain.Close clears the bytes of the keys. A Domain that is dropped while in use is cleared by the garbage
// collector. Expanded key schedules inside cipher objects cannot be cleared.
//
// How to test it: go test ./encryption; the files in testdata/golden must open forever; go test -tags nullcipher
// ./encryption proves that the null cipher shows plaintext; go test -fuzz FuzzEnvelopeOpen; go test -bench .
//
// Decided in ADR 0020 (root keys).
package encryption
