// Package tenant is the registry of tenants and their credentials, and authenticates callers.
//
// Package proto/authz decides which methods and keys a caller may use. Package encryption makes the tenants' encryption
// keys, which are never stored unencrypted. The records are read and written through SystemKV.
//
// Terms:
//   - A credential is an API key. It contains a secret, and a key id that is not secret.
//   - The keyfile holds the cluster's secret keys. Every node has a copy.
//   - The pepper is an HMAC key from the keyfile. Only HMAC-SHA256(pepper, secret) is stored, never the secret.
//   - A root key is also in the keyfile. To "wrap" is to encrypt a tenant's encryption keys with a root key. To "seal"
//     is to encrypt a record of this package. After a new root key is activated, the Resealer wraps the keys and seals
//     the records again.
//   - The system range is the part of the key space that belongs to tenant 0, the system tenant. All records of this
//     package are stored there. The admin credentials also belong to tenant 0.
//   - The revision is the version of the record auth/revision. It changes whenever access may have been revoked.
//   - A token is a short-lived JWT that names a role of a tenant (package proto/token). A token key verifies it.
//
// The life of a tenant:
//  1. Registry.Create reserves the name, allocates an id, and writes the tenant's record and first credential, all in
//     one Commit. The record contains the tenant's wrapped keys.
//  2. An encryption.Keyring loads these keys with Registry.KeysOf.
//  3. Suspend and Resume change the phase (active, suspended or deleting) in the record. A suspended tenant also has a
//     fence, by which the leaders of its ranges refuse its writes (see Fences). Swap puts another tenant in its place;
//     fieldOwners says what passes to that one.
//  4. Delete removes the encryption keys from the record and writes a DeletionRecord.
//  5. The Eraser on the leader of the system range finds the DeletionRecord. The Eraser deletes the older versions of
//     the tenant's record, which still contain the encryption keys. Then it deletes the tenant's data, and finally the
//     tenant's credentials, token keys, roles, record and name.
//
// The life of a request:
//  1. Authenticator.AuthenticateCached parses the credential. A key id ends in a short MAC, so a forged id is refused
//     without a lookup.
//  2. AuthenticateCached looks for the key id in the cache. On a miss, Authenticate reads the ApiKeyRecord, the
//     credential's role and the TenantRecord.
//  3. The HMAC of the secret is compared with the stored HMAC in constant time. Then the expiry is checked.
//
// A token takes the same steps with its token key, which is cached with all roles of its tenant. Its signature is
// checked once, and remembered in a tokenCache.
//
// A suspension, a revocation, or any other change that may take access away also writes the key auth/revision in the
// same Commit (see revisionKV). Authenticator.Run reads that key once a second. While its version stays the same, all
// cached results are valid, and no request waits for the system range. The record names the tenants that have changed,
// so a change invalidates only the results of its own tenant (see invalidations).
//
// Package proto/credential defines the text of a credential. The text contains the fingerprint of the cluster's
// certificate authority, with which clients verify the cluster's nodes.
//
// Records, stored as ordinary keys of tenant 0, the system tenant:
//
//	tenant/id/<10 digits>            TenantRecord
//	tenant/name/<name>               TenantRecord with id and name only
//	tenant/cred/<10 digits>/<key id> CredentialRecord, used to list credentials; tenant 0 has the admin credentials
//	tenant/stamp/<10 digits>         validates cached lists of credentials; each change of the list deletes it
//	tenant/deletion/<10 digits>      DeletionRecord: a tenant that is being deleted
//	tenant/fence/<10 digits>         exists while the tenant is suspended; tenant/fences is written with each change
//	tenant/held/<10 digits>          a recovery or a restore has suspended the tenant until ConfirmRecovery
//	tenant/held-operators            exists while restored credentials of operators wait for ConfirmRecovery
//	tenant/branched                  the id of the restored or recovered cluster whose tenants have begun their branches
//	tenant/pair/<10 digits>          PairRecord: the tenant's role in a pair of clusters; it changes with tenant/fences
//	tenant/mark/<10 digits>          CopyMark; a primary writes it and tenant/marks with each change of its records
//	tenant/role/<10 digits>/<name>   vipkvpb.Role
//	tenant/tokenkey/<10 digits>/<id> TokenKeyRecord, used to list token keys
//	tokenkey/<id>                    TokenKeyRecord, with which a token is checked
//	apikey/<key id>                  ApiKeyRecord, with which a credential is checked
//	alloc/tenant                     AllocatorRecord: the next tenant id
//	root-key                         RootKeyRecord: the active root key, and the Resealer's progress
//	auth/revision                    RevisionRecord; its version is the revision
//
// Invariants.
//   - I1. A name belongs to at most one tenant, and an id is never reused, even if calls of Create race or a commit's
//     outcome is unknown.
//   - I2. No record, error or log contains a secret.
//   - I3. A wrong secret and an unknown key id get the same answer.
//   - I4. After a credential is revoked or its tenant suspended, nodes that reach the system range refuse it within 5
//     seconds, and other nodes within AuthConfig.Grace. The same holds for a changed role and a revoked token key.
//   - I5. No lock is held during a call to SystemKV.
//   - I6. The last admin credential cannot be revoked. This follows from two rules: a credential cannot revoke itself,
//     and a revocation commits only if the caller's own credential still exists. An admin credential that expires
//     cannot revoke one that does not.
//   - I7. A node of the first version refuses a credential that has a role or expires (see limitedPrefix).
//
// Goroutines and locks: Authenticator.Run reads the revision. Authenticator.mu guards the cache, and tokenCache.mu
// the verified tokens. A lookup runs in its
// own goroutine (package singleflight), which ends within AuthConfig.LookupTimeout. While tenants are being
// created, one goroutine of the Registry commits them (creationQueue). One call of Registry.Count at a time owns the census.
// Eraser.Run owns the state of the Eraser, and Resealer.Run owns the state of the Resealer.
//
// How to test it: go test ./kv/tenant/...; tenanttest has an in-memory SystemKV and the suite that every SystemKV
// passes.
//
// Decided in ADR 0014 (TLS for clients), 0020 (root keys).
package tenant
