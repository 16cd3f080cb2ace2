// Package suite groups the tests of whole features, such as backups, upgrades and the console. Each subpackage starts
// a cluster with one of the runners of package chaos, and uses it as users do.
package suite
