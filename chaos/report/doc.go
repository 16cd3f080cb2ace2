// Package report writes the results of a test run, for people and for programs. Write makes a folder of files from a
// Run:
//
//	index.html      one page without scripts and external resources: verdict, timelines, anomalies
//	report.json     the same as data, without the operations
//	junit.xml       a test case for each verdict and budget; an inconclusive one is an error, never a skip
//	history.ndjson  all operations, for vipkv chaos check
//	faults.ndjson   all faults
//
// The package checks nothing by itself. Run.Conclude combines the checkers' results (verdicts), the limits on
// measurements (budgets), and the problems that the harness reports.
//
// Any text on the page may come from a hostile key or error message, so html/template escapes all of it. Only the
// embedded style sheet is not escaped.
//
// How to test it: go test ./chaos/report. With -out DIR -run Demo, the test writes a sample report from made-up data.
package report
