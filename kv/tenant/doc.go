// Package tenant is the registry of tenants and their credentials, and authenticates callers.
//
// Package proto/authz decides which methods and keys a caller may use. Package encryption makes and wraps the tenants'
// keys, which are never stored in clear. The records are read and written through SystemKV.
//
// The life of a tenant. Registry.Create writes everything in one Commit: the name (if it is free), the next id (by
// compare and set), the record with the wrapped keys, and the first credential, which is shown once. Registry.KeysOf
// is the loader of an encryption.Keyring. Suspend and Resume change the record's state. Delete removes the keys from
// the record and writes a DeletionRecord. The Eraser of the node that leads the system range finds it, and deletes the
// older versions of the tenant's record, then the data, then credentials, record and name.
//
// The life of a request: Authenticator.Known parses the credential, refuses a key id that the cluster has not issued
// (the end of a key id is a MAC of its beginning), and looks in its cache. On a miss Authenticate reads ApiKeyRecord
// and TenantRecord. Both compare HMAC-SHA256(pepper, secret) in constant time.
//
// Every change that may take access away also writes the key auth/revision in the same Commit (revising).
// Authenticator.Run reads that key once a second. While its version stays the same, all cached results are valid, and
// no request waits for the system range.
//
// Package proto/credential defines the text of a credential. The text contains the fingerprint of the cluster's
// certificate authority, with which clients verify the cluster's nodes.
//
// Records, in the plain keys of tenant 0:
//
//	tenant/id/<10 digits>            TenantRecord
//	tenant/name/<name>               TenantRecord with id and name only
//	tenant/cred/<10 digits>/<key id> CredentialRecord, for lists; those of tenant 0 belong to administrators
//	tenant/deletion/<10 digits>      DeletionRecord: a tenant that is being deleted
//	apikey/<key id>                  ApiKeyRecord, with which a credential is checked
//	alloc/tenant                     AllocatorRecord: the next tenant id
//	root-key                         RootKeyRecord: the active root key, and how far the Resealer is
//	auth/revision                    gets a new version with each change that may take access away
//
// Invariants.
//   - I1. A name belongs to one tenant and an id is used once, even when creators race or outcomes are unknown.
//   - I2. No record, error or log contains a secret.
//   - I3. A wrong secret and an unknown key id get the same answer.
//   - I4. After a credential is revoked or its tenant suspended, nodes that reach the system range refuse it within 5
//     seconds, and other nodes within AuthConfig.Grace.
//   - I5. No lock is held across SystemKV.
//   - I6. Once there is an administrator's credential, there always is one: a credential cannot revoke itself, and
//     must still exist when it revokes another.
//
// Goroutines and locks: Authenticator.Run reads the revision. Authenticator.mu guards the cache. A lookup runs in a
// goroutine of singleflight that ends within AuthConfig.LookupTimeout. The Registry has no state. Eraser.Run owns the
// state of the Eraser, Resealer.Run that of the Resealer.
//
// How to test it: go test ./kv/tenant/...; tenanttest has an in-memory SystemKV and the suite that every SystemKV
// passes.
//
// Decided in ADR 0014 (TLS for clients), 0020 (root keys).
package tenant
