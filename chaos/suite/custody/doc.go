// Package custody tests tenants' keys with real processes of vipkv and Vault. Its tests need the build tag integration,
// and vault on PATH.
package custody
