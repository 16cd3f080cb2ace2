// Package backups tests and measures `vipkv backup` with real processes. The tests with the tag integration need the
// program minio on PATH.
package backups
