// Package enginetest is the conformance suite of engine.Engine. Every implementation, including fakes, must pass
// RunConformance and RunModel. The documentation of package engine defines the terms table, ingest, view and local
// record.
//
// A bare key is an engine key without a timestamp suffix. A version is an engine key with such a suffix.
package enginetest
