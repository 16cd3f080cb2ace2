// Package httpapi serves the API over HTTP/1.1 and HTTP/2: each unary method as JSON, plain routes for keys, streams and
// conversations, and watches as server-sent events. docs/develop/http.md describes it for users.
//
// It carries out nothing itself. Each request is a call of a method that is registered for gRPC, so a new method needs
// no code here, and has the same credentials, permissions, quotas and limits.
//
// The life of a request:
//  1. Server.find chooses a route by the path and the HTTP method. The route names a gRPC method.
//  2. gateway.Registrar.Call admits the call.
//  3. The route's decode function makes the request from the URL, the headers and the body. The body is charged before
//     it is read (exchange.readBody). JSON is measured before it is decoded (countObjects).
//  4. The method runs, and the route's encode function makes the body of the answer.
//  5. exchange.send writes it after the call has ended. It stays charged to the caller until it is written.
//
// A watch repeats steps 2 to 5 with Watch.Changes, and each answer is one event.
//
// Invariants:
//
//	I1. No byte of a body is decoded before its call is admitted.
//	I2. A field, a parameter or a condition that is not understood fails the request. Ignoring a misspelt condition
//	    would overwrite a key.
//	I3. Stored bytes are never served under a type that a browser would render or run.
//
// Goroutines: net/http runs one for each connection, and for each request of HTTP/2. Serve returns after all of them.
//
// How to test it: go test ./kv/gateway/httpapi
package httpapi
