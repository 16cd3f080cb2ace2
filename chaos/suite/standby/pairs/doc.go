// Package pairs tests paired clusters of real nodes in virtual time, one situation at a time: switches, promotions, lost writes,
// erasures, wrong clocks and full disks. Package bubble explains how such tests run.
//
// To test: make pairs runs the short ones, and make bubble-plain all.
package pairs
