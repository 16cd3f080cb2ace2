// Package report writes the results of a test run, for people and for programs. Write makes a folder of files from a
// Run:
//
//	index.html      one page with no scripts or external resources: verdict, timelines, anomalies
//	report.json     the content of the page as data, without the operations
//	junit.xml       a test case for each verdict and budget; an inconclusive verdict counts as an error
//	history.ndjson  all operations, for the command "vipkv chaos check"
//	faults.ndjson   all faults
//
// The package checks nothing by itself. Run.Conclude combines the checkers' results (verdicts), the limits on
// measurements (budgets), and the problems that the test harness reports. A gap is a period in which no operation of a
// group was acknowledged (see Run.Group).
//
// Any text on the page may come from a hostile key or error message, so html/template escapes all of it. Only the
// embedded style sheet is not escaped.
//
// How to test it: go test ./chaos/report. With -out DIR -run Demo, the test writes a sample report from made-up data.
package report
