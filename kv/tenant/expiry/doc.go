// Package expiry announces the expiry of credentials that are in use, and deletes those that expired long ago.
//
// Most credentials are replaced in time and left to expire, so a warning about each would be ignored. A Watcher warns only if a
// credential is still presented during its notice period, or after its expiry. The notice period is the last quarter of its lifetime,
// and at most a week. Any node may see that use, so each Watcher stores it in the system range, and reads what all have stored:
//
//	tenant/expiring/<key id>   CredentialUse
//
// These records are hints. Backups and standbys leave them out, because the next use writes them again.
//
// A Sweeper deletes the credentials, on the leader of the system range.
package expiry
