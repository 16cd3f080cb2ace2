//go:build deploy

package deploy

import (
	"os"
	"strings"
	"testing"
)

// TestKubernetes follows docs/deploy/containers.md with the plain manifests.
func TestKubernetes(t *testing.T) {
	if !enterBox(t) {
		return
	}
	r := startRig(t)
	r.kubectl("apply", "--validate=strict", "--dry-run=server", "-f", root+"/deploy/kubernetes")
	r.addBackupClaim()
	r.addVolumes(3)
	keyfile := t.TempDir() + "/keyfile"
	run(t, nil, build(t), "keyfile", "create", keyfile)
	r.kubectl("create", "secret", "generic", "vipkv-keyfile", "--from-file="+keyfile)
	manifest, err := os.ReadFile(root + "/deploy/kubernetes/vipkv.yaml")
	must(t, err)
	onOneMachine := strings.NewReplacer("kubernetes.io/hostname", "example.net/none", `cpu: "1", memory: 4Gi`, "cpu: 10m, memory: 64Mi")
	r.kubectl("apply", "-f", r.file(onOneMachine.Replace(string(manifest))))

	pods := []string{"vipkv-0", "vipkv-1", "vipkv-2"}
	vipkv := func(pod string, args ...string) []string {
		return append([]string{"exec", pod, "--", "vipkv"}, args...)
	}
	for _, pod := range pods {
		r.await("passes", vipkv(pod, "node", "probe", "healthz")...)
	}
	const data = "--data=/var/lib/vipkv/store"
	r.kubectl(vipkv("vipkv-0", "cluster", "init", data)...)
	admin := "--credential=" + r.kubectl(vipkv("vipkv-0", "cluster", "credential", "create",
		"--credential=@/var/lib/vipkv/store.identity/admin.credential")...)
	on := func(pod string, args ...string) string {
		t.Helper()
		return r.kubectl(vipkv(pod, append(args, admin)...)...)
	}
	join := func(pod, through string) {
		on(pod, "node", "join", data, "--join", through+".vipkv-nodes:7401", "--token", on(through, "node", "join-token", "create"), "--wait=2m")
	}
	join("vipkv-1", "vipkv-0")
	join("vipkv-2", "vipkv-0")
	r.awaitReady(pods...)
	r.await(`"healthy":true`, vipkv("vipkv-0", admin, "status", "--json")...)
	on("vipkv-0", "node", "ok-to-stop", "vipkv-0", "--wait=2m")
	for _, n := range parseNodes(t, on("vipkv-0", "node", "list", "--json")) {
		if n.Locality["zone"] != "a" {
			t.Errorf("node %d has the labels %v", n.ID, n.Locality)
		}
	}
	r.checkNames(on("vipkv-0", "cluster", "ca"))
	on("vipkv-0", "debug", "bundle")

	on("vipkv-0", "tenant", "create", "shop")
	r.kubectl("create", "secret", "generic", "vipkv-backup", "--from-literal=DESTINATION=dir:/backups",
		"--from-literal=VIPKV_CREDENTIAL="+on("vipkv-0", "cluster", "credential", "create", "--role=backup"))
	r.kubectl("create", "secret", "generic", "vipkv-backup-prune", "--from-literal=DESTINATION=dir:/backups", "--from-literal=KEEP=30d")
	for _, name := range []string{"backup", "backup-prune"} {
		r.kubectl("apply", "-f", root+"/deploy/kubernetes/"+name+".yaml")
		if suspended := r.kubectl("get", "cronjob/vipkv-"+name, "-o", "jsonpath={.spec.suspend}"); (suspended == "true") != (name == "backup-prune") {
			t.Errorf("%s is suspended: %s", name, suspended)
		}
		r.kubectl("patch", "cronjob/vipkv-"+name, "--type=json", "-p", `[{"op": "add", "path": "/spec/suspend", "value": true},
			{"op": "add", "path": "/spec/jobTemplate/spec/template/spec/volumes", "value": [{"name": "b", "persistentVolumeClaim": {"claimName": "backups"}}]},
			{"op": "add", "path": "/spec/jobTemplate/spec/template/spec/containers/0/volumeMounts", "value": [{"name": "b", "mountPath": "/backups"}]}]`)
		t.Log(r.runCronJob("vipkv-" + name))
	}

	// A pod that has joined with a new volume is not ready before it has replicas, so the budget keeps the others.
	on("vipkv-1", "config", "set", "lost-after", "1h")
	r.kubectl("delete", "pvc", "data-vipkv-0", "--wait=false")
	r.kubectl("delete", "pod", "vipkv-0")
	r.addVolumes(1)
	r.await("passes", vipkv("vipkv-0", "node", "probe", "healthz")...)
	join("vipkv-0", "vipkv-1")
	r.refused("disruption budget", r.eviction("vipkv-2")...)
	for _, step := range []string{"dead", "decommission", "remove"} {
		on("vipkv-1", "node", step, "1")
	}
	r.awaitReady(pods...)
}
