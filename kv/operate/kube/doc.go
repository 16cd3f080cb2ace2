// Package kube runs a cluster on Kubernetes, for the Helm chart in deploy/helm. It is not an operator: each function does
// one job for a pod or a hook, and ends.
//
// The life of a release:
//
//  1. Before each install, upgrade and rollback, a hook calls Prepare. It creates the Secrets of a new cluster, waits
//     until a rollout is safe, and decommissions the nodes of the pods that are about to go.
//  2. Each pod calls Enrol beside its node. The first pod founds the cluster and publishes its admin credential. The
//     others use that credential to join.
//  3. Before a pod stops, it calls AwaitStop.
//  4. After each upgrade and rollback, a hook calls Finish. It removes the decommissioned nodes and their volume claims.
//
// Invariants:
//
//	I1. A cluster is founded only while the admin Secret has the key new-cluster and no credential, and no pod is ready.
//	    Prepare sets that key only if the release has no volume claims, and the founder replaces it by the credential.
//	    Until then, no node can join and no client can write. So a founder that loses its volume may start again.
//	I2. The Secrets are created only if the release has no volume claims. A keyfile or admin credential is never replaced.
//	I3. A volume claim is deleted only if its pod is gone, and the cluster lists the pod's node as decommissioned and empty.
//
// Each step reads the current state first, so an interrupted function can be called again.
//
// How to test it: go test ./kv/operate/kube, and make test-deploy with real pods.
//
// The design is explained in ADR 0076.
package kube
