// Package twosites runs two paired clusters of real processes, with a delay on the link between them. Its tests run only
// with flags: make chaos-standby switches between the sites under load and kills, and make bench CASE=standby measures them.
// TestManual follows the manual from the latest release on.
package twosites
