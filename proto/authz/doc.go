// Package authz decides which roles may call a method, and which keys a request may touch. It is PURE: it uses no I/O,
// clocks or goroutines.
//
// A Principal is an authenticated caller, with its tenant and role; package kv/tenant creates it from a credential. A
// Rule describes one method and the roles that may call it.
//
// The life of a request:
//  1. Package kv/gateway/admission looks up the method's Rule, authenticates the caller, and calls Rule.Check.
//  2. The gateway, on the node that received the request, turns the request into a command for a range. It refuses the
//     command unless the principal owns all of the command's keys (Principal.Owns). The range's leader trusts the
//     gateway and does not repeat the check.
//
// Invariants.
//   - I1. A call is denied unless Rules lists its method under its full name, including the leading slash.
//   - I2. A principal owns only keys with its tenant's prefix.
//   - I3. The zero Principal and the zero Rule permit nothing.
//   - I4. A principal with RoleTenant belongs to a tenant other than 0. A principal with RoleAdmin belongs to tenant 0,
//     the system tenant, and has no access to data.
//
// In this package, a key is a database key, not an API key. Keys are in replicated form, which begins with the tenant's
// id (see package keys).
//
// How to test it: go test ./proto/authz; TestRules lists the rules of all methods.
package authz
