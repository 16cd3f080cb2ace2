// Package authz decides which roles may call a method, and which keys a request may touch. It is PURE: it uses no I/O,
// clocks or goroutines.
//
// A Principal is an authenticated caller, with its tenant and role; package kv/tenant creates it from a credential. A
// Rule describes one method and the roles that may call it. A tenant can have roles of its own (vipkvpb.Role), which
// allow and deny actions on prefixes of keys and stream names. Such a role compiles to a Policy, which restricts a
// principal with RoleTenant.
//
// The life of a request:
//  1. Package kv/gateway/admission looks up the method's Rule, authenticates the caller, and calls Rule.Check.
//  2. When the request is decoded, admission calls Rule.CheckRequest, which compares it with the principal's Policy.
//  3. The gateway, on the node that received the request, turns the request into a command for a range. It refuses the
//     command unless the principal owns all of the command's keys (Principal.Owns). The range's leader trusts the
//     gateway and does not repeat the check.
//
// Invariants.
//   - I1. A call is denied unless Rules lists its method under its full name, including the leading slash.
//   - I2. A principal owns only keys with its tenant's prefix.
//   - I3. The zero Principal and the zero Rule permit nothing.
//   - I4. A principal with RoleTenant belongs to a tenant other than 0. All other principals are operators. They
//     belong to tenant 0, the system tenant, and have no access to data.
//   - I5. Under a Policy, a request is permitted as a whole or not at all, and a span only if each name in it is
//     permitted. A deny wins over an allow. A type of request that the checker does not list is denied.
//   - I6. No answer reveals the name of a key or stream that the caller's Policy does not permit to read, unless the
//     caller gave that name.
//
// In this package, a key is a database key, not an API key. The keys of Owns and Clip are in replicated form, which
// begins with the tenant's id (see package keys).
//
// How to test it: go test ./proto/authz; TestRules lists the rules of all methods.
package authz
