// Package rates checks that programs for the SDKs of earlier releases keep their rate with today's SDKs. It runs the programs
// in testdata with each SDK, over a link with a round trip of 10 ms. A busy machine would distort their times, so it counts
// how many round trips each part of a program needs one after the other. make api-check runs it.
package rates
