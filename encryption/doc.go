// Package encryption seals values into envelopes and manages the keys: a root key wraps key-encryption keys (KEK), a
// KEK wraps data encryption keys (DEK), and subkeys derived from a DEK encrypt the values. To seal is to encrypt and
// authenticate; to open is the reverse. An envelope is a sealed value with its header. To wrap a key is to encrypt it
// with another key. Each tenant has its own set of keys, called its domain.
//
// Package txn/mvcc seals every value here before it is proposed, and there is no way to store a value unsealed.
// Database keys, stream names, timestamps and sizes are not encrypted. The replay of a complete older record (same key,
// expiry and start timestamp) and the rollback of a whole store are not detected.
//
// The life of one value:
//
//  1. Keyring.Domain returns the tenant's Domain: from its cache, or by loading the tenant's wrapped keys and calling
//     Unlock, which asks the KeyService to unwrap the KEK and unwraps the DEKs with the KEK.
//  2. On the range's leader Domain.Seal compresses the value if that saves space, and encrypts it with AES-256-GCM
//     under the current subkey and a random nonce. The subkey is derived from the DEK with HKDF and a random salt,
//     called the prefix. The header, the domain id, and the value's database key, expiry and start timestamp are
//     authenticated too. The start timestamp is that of the transaction that wrote the value.
//  3. The envelope is proposed, stored, copied and backed up.
//  4. Domain.Open on the serving replica reads DEK id and prefix from the header, derives the subkey or finds it in its
//     cache, authenticates, decrypts and decompresses.
//
// The envelope, version 1, 48 bytes longer than the (compressed) value in it:
//
//	 0   1  0xE1: envelope, version 1
//	 1   1  suite: 0x01 is HKDF-SHA256 and AES-256-GCM; 0x7F is the null cipher of test builds (NullCipher)
//	 2   1  flags: 0x01 compressed with zstd; 0x08 the start timestamp is authenticated (always set)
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
//   - I1. A header byte that this version does not know is an error. Open never falls back to treating its input as
//     plaintext.
//   - I2. Open returns bytes only after the tag has been verified. Otherwise it returns an *IntegrityError.
//   - I3. A subkey seals at most Options.SealsPerSubkey values, for at most Options.SubkeyAge. Its random prefix is
//     drawn when it is made, so no two processes share a sealing subkey.
//   - I4. Two tenants never share a DEK or a KEK. A wrapped DEK or KEK is bound to its domain and its id, and cannot be
//     unwrapped under any other.
//   - I5. Open decompresses a value to at most MaxInflated bytes.
//   - I6. No lock is held while calling KeyringConfig.Load or the key service.
//   - I7. If the key service denies a key, its cached copy is dropped at once. If the service is unreachable, the copy
//     is dropped after KeyringConfig.HardTTL. Only that tenant's requests fail.
//
// The keyfile holds root keys by id. Each root key opens the keys and values that it has wrapped or sealed. The active
// one wraps KEKs and seals the system's values, which are those of tenant 0; the cluster records which one is active.
//
// To replace a root key, first add a new key to every node's keyfile (AddRootKey). Then make the new key active, which
// re-encrypts the KEKs (Rewrap) and the system's values. Finally remove the old key (RemoveRootKey).
//
// Goroutines and locks. A Domain has one mutex, for its cache of subkeys. Keyring.mu guards the entries. A load runs
// in a goroutine of singleflight that ends within KeyringConfig.LoadTimeout; Keyring.Run owns the refresh loop.
// Domain.Close clears the bytes of the keys. A Domain that is dropped while in use is cleared by the garbage
// collector. Expanded key schedules inside cipher objects cannot be cleared.
//
// How to test it: go test ./encryption. The files in testdata/golden must remain readable by all future versions. With
// -tags nullcipher, the tests check that the null cipher leaves plaintext visible. There are also benchmarks and a fuzz
// test, FuzzEnvelopeOpen.
//
// Decided in ADR 0020 (root keys).
package encryption
