//go:build deploy

package deploy

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
)

// pauseProgram holds a pod's namespaces.
const pauseProgram = `package main

import (
	"os"
	"os/signal"
	"syscall"
)

func main() {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	<-stop
}
`

// rig is a Kubernetes of one node, in a box. Its namespace db enforces the Pod Security Standard restricted.
type rig struct {
	t       *testing.T
	volumes int
}

func startRig(t *testing.T) *rig {
	run(t, append(os.Environ(), "ENGINE=podman"), root+"/tools/image.sh", "docker.io/library/vipkv:latest")
	pause := t.TempDir()
	must(t, os.WriteFile(pause+"/pause.go", []byte(pauseProgram), 0o600))
	must(t, os.WriteFile(pause+"/Containerfile", []byte("FROM scratch\nCOPY pause /\nENTRYPOINT [\"/pause\"]\n"), 0o600))
	run(t, append(os.Environ(), "CGO_ENABLED=0"), "go", "build", "-o", pause+"/pause", pause+"/pause.go")
	run(t, nil, "podman", "build", "-t", "docker.io/library/pause:1", pause)
	run(t, nil, "podman", "save", "-m", "-o", inBox("images.tar"), "docker.io/library/vipkv:latest", "docker.io/library/pause:1")
	run(t, nil, "testdata/kubernetes.sh")

	r := &rig{t: t}
	t.Cleanup(func() {
		if t.Failed() {
			out, err := try(t, nil, "sh", "-c", "kubectl get pods,pvc,pdb -o wide; kubectl events | tail -n 25")
			t.Log(out, err)
		}
	})
	r.await("True", "get", "node", "box", "-o", `jsonpath={.status.conditions[?(@.type=="Ready")].status}`)
	r.kubectl("create", "namespace", "db")
	r.kubectl("label", "namespace", "db", "pod-security.kubernetes.io/warn=restricted", "pod-security.kubernetes.io/enforce=restricted")
	r.await("default", "get", "serviceaccount", "default")
	r.refused("PodSecurity", "kubectl", "run", "lax", "--image=lax")
	return r
}

func (r *rig) kubectl(args ...string) string {
	r.t.Helper()
	return run(r.t, nil, append([]string{"kubectl", "--warnings-as-errors"}, args...)...)
}

// await repeats kubectl until it prints something that contains want.
func (r *rig) await(want string, args ...string) {
	r.t.Helper()
	await(r.t, want, nil, append([]string{"kubectl"}, args...)...)
}

// refused runs a command that must fail, with a message that contains want.
func (r *rig) refused(want string, args ...string) {
	r.t.Helper()
	if _, err := try(r.t, nil, args...); err == nil || !strings.Contains(err.Error(), want) {
		r.t.Fatalf("%v: want a failure with %q, have %v", args, want, err)
	}
}

// file writes a temporary file, and returns its path.
func (r *rig) file(content string) string {
	path := r.t.TempDir() + "/file"
	must(r.t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// addVolumes adds empty volumes, and returns the directory of the last. A claim waits until there is a volume for it.
func (r *rig) addVolumes(n int) (dir string) {
	for range n {
		r.volumes++
		dir = inBox(fmt.Sprint("volume", r.volumes))
		must(r.t, os.Mkdir(dir, 0o755))
		r.kubectl("apply", "-f", r.file(fmt.Sprintf(`
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume%d}
spec:
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  local: {path: %s}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [box]}]}]}}
`, r.volumes, dir)))
	}
	return dir
}

// addBackupClaim creates the volume claim "backups", and returns its directory. No other volume may be free.
func (r *rig) addBackupClaim() string {
	dir := r.addVolumes(1)
	must(r.t, os.Chown(dir, 7400, 7400))
	r.kubectl("apply", "-f", r.file(`
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`))
	r.await("Bound", "get", "pvc", "backups")
	return dir
}

// runCronJob runs the job of a CronJob once, and returns its log.
func (r *rig) runCronJob(name string) string {
	r.t.Helper()
	r.kubectl("create", "job", name+"-now", "--from=cronjob/"+name)
	r.kubectl("wait", "job", name+"-now", "--for=condition=Complete", "--timeout", patience.String())
	return r.kubectl("logs", "job/"+name+"-now")
}

// awaitReady waits until the pods exist and are ready.
func (r *rig) awaitReady(pods ...string) {
	r.t.Helper()
	for _, pod := range pods {
		r.await("[True]", "get", "pod", pod, "-o",
			`jsonpath=[{.metadata.deletionTimestamp}{.status.conditions[?(@.type=="Ready")].status}]`)
	}
}

// eviction returns the command that evicts a pod, as a drain does.
func (r *rig) eviction(pod string) []string {
	return []string{"kubectl", "create", "--raw", "/api/v1/namespaces/db/pods/" + pod + "/eviction", "-f",
		r.file(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "` + pod + `"}}`)}
}

// node is a part of what vipkv node list prints.
type node struct {
	ID, Replicas    int
	Decommissioning bool
	Locality        map[string]string
}

func parseNodes(t *testing.T, text string) []node {
	var list struct{ Nodes []node }
	must(t, json.Unmarshal([]byte(text), &list))
	return list.Nodes
}

// checkNames checks that the certificates have the full names of the Service and of a pod.
func (r *rig) checkNames(ca string) {
	for _, name := range []string{"vipkv.db.svc.cluster.local", "vipkv-0.vipkv-nodes", "vipkv-0.vipkv-nodes.db.svc.cluster.local"} {
		address := r.kubectl("get", "pod", "vipkv-0", "-o", "jsonpath={.status.podIP}:7400")
		run(r.t, nil, "openssl", "s_client", "-connect", address, "-alpn", "h2", "-CAfile", r.file(ca),
			"-verify_hostname", name, "-verify_return_error")
	}
}
