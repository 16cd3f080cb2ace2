// Package nemesis names and describes the faults. The simulator, tests with real processes and the harness for live
// clusters inject faults in different ways, but their histories and reports use these names. The package only holds
// data; it injects no faults.
package nemesis
