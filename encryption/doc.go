// Package encryption seals values into envelopes and manages the encryption keys. To seal is to encrypt and
// authenticate; to open is the reverse. An envelope is a sealed value with its header. To wrap a key is to encrypt it
// with another key.
//
// The keys form a hierarchy: a root key wraps key-encryption keys (KEK), a KEK wraps data encryption keys (DEK), and
// subkeys derived from a DEK encrypt the values. In error messages, "data key" means DEK. Each tenant has its own set
// of keys, called its domain. The cluster's own records belong to tenant 0, whose domain is called the system domain.
//
// Package txn/mvcc seals every value before the value is proposed to Raft, and there is no way to store a value
// unsealed. Database keys, stream names, timestamps and sizes are not encrypted. Two rollback attacks are not detected.
// An attacker can put back an older value of a database key, together with that value's metadata (Meta). An attacker
// can also replace a whole store with an older copy.
//
// The life of one value:
//
//  1. Keyring.Domain returns the tenant's Domain from its cache. On a miss, it loads the tenant's wrapped keys and
//     calls Unlock. Unlock asks the KeyService, which holds the root keys, to unwrap the KEK. Then Unlock unwraps the
//     DEKs with the KEK.
//  2. On the range's leader, Domain.Seal compresses the value if that saves space, and encrypts it with AES-256-GCM
//     under the current subkey and a random nonce. The subkey is derived from the DEK with HKDF and a random salt. The
//     associated data (AAD, see below) are authenticated but not encrypted. They bind the value to its domain, its
//     database key, its expiry, and the start timestamp of the transaction that wrote it.
//  3. The envelope is proposed, stored, copied and backed up.
//  4. On the replica that serves a read, Domain.Open takes the DEK id and the salt from the header, and derives the
//     subkey or finds it in the cache. Then it authenticates, decrypts and decompresses the value.
//
// An envelope of version 1 is 48 bytes longer than the (compressed) value in it. Offset, length and content of its
// fields:
//
//	 0   1  0xE1: envelope, version 1
//	 1   1  suite: 0x01 is HKDF-SHA256 and AES-256-GCM; 0x7F is the null cipher of test builds (NullCipher)
//	 2   1  flags: 0x01 compressed with zstd; 0x08 the start timestamp is authenticated (always set)
//	 3   1  schema of the associated data: 1
//	 4   4  id of the DEK, big endian, never 0
//	 8  12  salt of the subkey
//	20  12  nonce
//	32   n  ciphertext
//	   16  authentication tag, after the ciphertext
//
// The associated data are these fields, each preceded by its length in 4 bytes: "VIPKVENC1", domain id (8 bytes),
// database key, start timestamp (8 bytes), expiry (8 bytes), and the header (bytes 0 to 19 of the envelope).
//
// Invariants.
//   - I1. An unknown version, suite, flag or schema in a header is an error. Open never falls back to treating its
//     input as plaintext.
//   - I2. Open returns bytes only after the tag has been verified. Otherwise it returns an *IntegrityError.
//   - I3. A subkey seals at most Options.SealsPerSubkey values, for at most Options.SubkeyAge. Each new subkey gets a
//     random salt, so no two processes seal with the same subkey.
//   - I4. Two tenants never share a DEK or a KEK. A wrapped DEK or KEK is bound to its domain and its id, and cannot be
//     unwrapped with another domain or id.
//   - I5. Open decompresses a value to at most MaxInflated bytes.
//   - I6. No lock is held while calling KeyringConfig.Load or the key service.
//   - I7. If the key service refuses to unwrap a tenant's KEK, or an external service's key does not fit it, the
//     tenant's cached keys are dropped at once. If the service is unreachable, they serve until KeyringConfig.HardTTL,
//     and are dropped within a minute after that, also without a request.
//   - I8. A process has at most one open Domain for a live tenant, which adopts new DEKs in place. So once Keyring.Sync
//     has returned, no command seals with an older DEK. Package kv/tenant/custody builds the rotation on that.
//   - I9. The tenants of a Keyring share KeyringConfig.SubkeyBytes. A tenant loses a cached subkey only to one that has
//     fewer. A closed Domain has none.
//
// An External service may wrap a tenant's KEK in place of the root key. Each stored KEK names its service (Services).
//
// The keyfile is a file on each node that holds the root keys by id. The cluster records which root key is active. The
// active root key wraps new KEKs, and the system domain seals new values with a DEK that is derived from the active
// root key. The other root keys are needed only to read the KEKs and values that were encrypted while they were active.
//
// To replace a root key, first add a new key to every node's keyfile (AddRootKey). Then make the new key active, so
// that the cluster wraps the KEKs again (Rewrap) and seals the values of the system domain again. Finally remove the
// old key (RemoveRootKey).
//
// Goroutines and locks. Domain.mu guards the DEKs. A hit in the cache of subkeys takes only that domain's subkeyCache.mu,
// and a reader derives a missing subkey without any lock. Keyring.mu guards the cache of domains. Each
// load of a tenant's keys runs in its own goroutine, which ends within KeyringConfig.LoadTimeout. Keyring.Run refreshes
// cached keys in the background, and drops expired ones.
//
// Domain.Close overwrites the keys with zeros. A Domain that is evicted may still be in use, so it is not
// closed; its keys are zeroed when it is garbage collected. The AES key schedules inside cipher objects cannot be
// zeroed.
//
// How to test it: go test ./encryption. The files in testdata/golden must remain readable by all future versions. With
// -tags nullcipher, the tests check that the null cipher leaves plaintext visible. There are also benchmarks and a fuzz
// test, FuzzEnvelopeOpen.
//
// Decided in ADR 0020 (root keys).
package encryption
