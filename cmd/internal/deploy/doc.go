// Package deploy checks the files in deploy/ with podman, a Kubernetes API server and systemd-analyze. It also runs the
// files' commands as processes on loopback. It starts no container.
//
// The tests have the build tag deploy; `make test-deploy` runs them. A missing program fails its test.
package deploy
