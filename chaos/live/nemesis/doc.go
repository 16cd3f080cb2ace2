// Package nemesis is the catalogue of faults: their names, descriptions and possible targets. The plans and reports of
// vipkv chaos run (package live) use these names. The package only holds data; it injects no faults. The name comes
// from Jepsen, where the nemesis is the part of a test that injects faults.
package nemesis
