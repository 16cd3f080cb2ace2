// Package console tests the web console in Chromium on a cluster of real processes, and measures what it costs. Its
// tests have the build tag integration.
package console
