// Package standby tests two paired clusters of real nodes in virtual time, through the public API alone. Clients write while
// the sides switch, ranges split, merge and move, nodes and whole sites lose power, clocks differ, and the link is cut.
//
// To run a longer story: go test ./chaos/suite/standby -run TestStory -v -switches=50
package standby
