// Package deploy tests the files in deploy/ with real containers: Compose on Docker, and the Helm chart and the manifests
// on a Kubernetes of one node. systemd-analyze checks the units.
//
// Each test with containers runs in a box: namespaces of its own, without a link to the machine's network, in which the
// machine's files, control groups and kernel settings are read-only (testdata/box.sh).
//
// The tests have the build tag deploy. `make test-deploy` runs them all, as root, and `make lint-chart` those that only
// render the chart. A missing program fails its test.
package deploy
