// Package judge checks a recorded history: it chooses the checkers by the kinds of the operations, and runs them. The
// test harnesses use it at the end of a run, and the command "vipkv chaos check" uses it for history files.
//
// The checkers are in packages check and cycle. How to test it: go test ./chaos/judge.
package judge
