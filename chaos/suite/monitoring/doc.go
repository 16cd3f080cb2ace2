// Package monitoring tests the alert rules and the dashboard in deploy/ with a real Prometheus and a real cluster. Its
// tests have the build tag integration, and need prometheus and promtool on PATH.
package monitoring
