//go:build deploy

package deploy

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/suite/balancer/writertest"
	"github.com/vipkv/vipkv/kv/client"
)

const chart = root + "/deploy/helm/vipkv"

// oneMachine has the values with which the pods fit on one machine. The schedules never come due.
const oneMachine = `
antiAffinity: preferred
resources: {requests: {cpu: 10m, memory: 64Mi}}
http: {enabled: true}
backup: {enabled: true, schedule: "0 0 30 2 *", destination: "dir:/backups", volumeClaim: backups, prune: {keep: 30d, schedule: "0 0 30 2 *"}}
`

// release is the chart, installed in a rig under the name vipkv.
type release struct {
	*rig
	values, backups string // paths
	shop            *client.Client
	load            *load
	typescript      *writertest.Writer
}

// TestChart follows docs/deploy/kubernetes.md, under load. It reports times, and does not judge them.
func TestChart(t *testing.T) {
	installTypeScript(t)
	if !enterBox(t) {
		return
	}
	r := &release{rig: startRig(t)}
	r.values, r.backups = r.file(oneMachine), r.addBackupClaim()
	r.install()
	r.load = startLoad(t, r.shop, "a", "m", "x")
	r.typescript = r.startTypeScript()
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"rolling update (target for the longest put: 300ms)", r.roll},
		{"pods that are cut off", r.cutOff},
		{"eviction", r.evict},
		{"loss of the first pod's volume", r.loseVolume},
		{"three to five to three pods", r.scale},
		{"kubectl scale, and a pool", r.scaleWithoutHelm},
		{"backup, prune and restore", r.backUpAndRestore},
	} {
		began := time.Now()
		r.load.longestPut()
		step.run()
		t.Logf("%s: took %v; the longest put took %v", step.name, time.Since(began).Round(time.Second), r.load.longestPut())
		r.typescript.AwaitProgress()
		appends, watch := r.typescript.Pauses(began)
		t.Logf("%s: TypeScript's writes paused for %v, and its watch for %v", step.name, appends, watch)
	}
	r.typescript.Finish(r.shop)
	r.load.stop()
	r.reinstall()
	checkKeys(t, r.shop, r.load.acknowledged())
}

// helm returns a command that installs or upgrades the release.
func (r *release) helm(verb string, args ...string) []string {
	return append([]string{"helm", verb, "vipkv", chart, "-f", r.values, "--timeout=8m"}, args...)
}

// upgrade changes some values, and waits until the pods are ready.
func (r *release) upgrade(args ...string) {
	r.t.Helper()
	run(r.t, nil, r.helm("upgrade", append(args, "--reuse-values", "--wait")...)...)
}

func (r *release) vipkv(args ...string) string {
	r.t.Helper()
	return r.kubectl(append([]string{"exec", "vipkv-0", "--", "vipkv"}, args...)...)
}

func (r *release) nodes() []node { return parseNodes(r.t, r.vipkv("node", "list", "--json")) }

// checkSize fails unless the release has so many pods, volume claims and nodes.
func (r *release) checkSize(want int) {
	r.t.Helper()
	count := func(kind string) int {
		return len(strings.Fields(r.kubectl("get", kind, "-l", "app.kubernetes.io/name=vipkv", "-o", "name")))
	}
	if pods, claims, nodes := count("pods"), count("pvc"), r.nodes(); pods != want || claims != want || len(nodes) != want {
		r.t.Fatalf("%d pods, %d volume claims and the nodes %v, want %d of each", pods, claims, nodes, want)
	}
}

// credentialIn returns the field "credential" of a command's JSON.
func (r *release) credentialIn(text string) string {
	var created struct{ Credential string }
	must(r.t, json.Unmarshal([]byte(text), &created))
	return created.Credential
}

func (r *release) install() {
	r.addVolumes(3)
	began := time.Now()
	run(r.t, nil, r.helm("install", "--wait")...)
	r.shop = openClient(r.t, r.credentialIn(r.vipkv("tenant", "create", "shop", "--json")))
	_, err := r.shop.Put(r.t.Context(), []byte("first"), nil, client.PutOptions{})
	must(r.t, err)
	r.t.Logf("helm install --wait to the first put (target: 60s): %v", time.Since(began).Round(100*time.Millisecond))

	r.checkSize(3)
	for _, n := range r.nodes() {
		if n.Locality["region"] != "eu" || n.Locality["zone"] != "a" {
			r.t.Errorf("node %d has the labels %v", n.ID, n.Locality)
		}
	}
	ca := r.vipkv("cluster", "ca")
	r.checkNames(ca)
	run(r.t, nil, "curl", "-fsS", "--cacert", r.file(ca), "https://vipkv.db.svc.cluster.local:7403/openapi.json")
	for _, key := range []string{"m", "x"} {
		r.vipkv("range", "split", "--tenant", "shop", key)
	}
}

func (r *release) roll() {
	r.upgrade("--set", "podAnnotations.round=two")
	r.kubectl("rollout", "status", "statefulset/vipkv", "--timeout=8m")
	if got := r.kubectl("get", "pods", "-l", "app.kubernetes.io/name=vipkv", "-o", "jsonpath={..annotations.round}"); got != "two two two" {
		r.t.Fatalf("the pods have the annotations %q", got)
	}
}

func (r *release) evict() {
	await(r.t, "", nil, r.eviction("vipkv-1")...)
	r.refused("disruption budget", r.eviction("vipkv-2")...)
	r.awaitReady("vipkv-1")
}

func (r *release) loseVolume() {
	ca := r.vipkv("cluster", "ca")
	r.kubectl("delete", "pvc", "data-vipkv-0", "--wait=false")
	// The node gets no time to hand over its leaders.
	id := r.kubectl("get", "pod", "vipkv-0", "-o", "jsonpath={.status.containerStatuses[0].containerID}")
	run(r.t, nil, "ctr", "-n", "k8s.io", "tasks", "kill", "--signal=KILL", strings.TrimPrefix(id, "containerd://"))
	r.kubectl("delete", "pod", "vipkv-0", "--grace-period=1")

	// The new pod waits for a volume. Nothing may stop another pod meanwhile, and the survivors stay in the Service.
	r.await("Pending", "get", "pod", "vipkv-0")
	r.refused("disruption budget", r.eviction("vipkv-2")...)
	r.refused("pod vipkv-0 is not ready", r.helm("upgrade", "--set", "podAnnotations.round=three,hookWait=10s")...)
	if got := r.kubectl("get", "endpointslices", "-l", "kubernetes.io/service-name=vipkv", "-o", "jsonpath={..conditions.ready}"); got != "true true" {
		r.t.Fatalf("the Service's endpoints are ready: %q", got)
	}
	// A pod that is deleted all the same waits for its turn.
	r.kubectl("delete", "pod", "vipkv-2", "--wait=false")
	r.addVolumes(1)
	r.awaitReady("vipkv-0", "vipkv-2")
	r.await("removed the node of a lost volume", "logs", "vipkv-0")
	r.checkSize(3)
	if r.vipkv("cluster", "ca") != ca {
		r.t.Fatal("the first pod has founded another cluster")
	}
}

func (r *release) scale() {
	r.addVolumes(2)
	r.upgrade("--set", "replicas=5")
	r.checkSize(5)
	for deadline := time.Now().Add(patience); !slices.ContainsFunc(r.nodes()[3:], func(n node) bool { return n.Replicas > 0 }); {
		if <-time.After(time.Second); time.Now().After(deadline) {
			r.t.Fatalf("the new nodes get no replicas: %v", r.nodes())
		}
	}
	r.upgrade("--set", "replicas=3")
	r.checkSize(3)
	r.await(`"healthy":true`, "exec", "vipkv-0", "--", "vipkv", "status", "--json")
}

func (r *release) scaleWithoutHelm() {
	r.addVolumes(4)
	r.kubectl("scale", "statefulset/vipkv", "--replicas=4")
	r.awaitReady("vipkv-3")
	r.kubectl("scale", "statefulset/vipkv", "--replicas=3")
	r.kubectl("wait", "pod/vipkv-3", "--for=delete", "--timeout", patience.String())
	if last := r.nodes()[3]; !last.Decommissioning || last.Replicas > 0 {
		r.t.Fatalf("the node of the last pod has stopped as %+v", last)
	}

	r.upgrade("--set", "pools.vip.replicas=3")
	r.checkSize(6)
	r.vipkv("tenant", "create", "bank")
	r.vipkv("tenant", "place", "bank", "--require", "pool=vip", "--wait")
	r.refused("no other place", r.helm("upgrade", "--set", "podAnnotations.round=two")...)
	if i := slices.IndexFunc(r.nodes(), func(n node) bool { return n.Decommissioning }); i >= 0 {
		r.t.Fatalf("a refused scale-down has left the nodes %v", r.nodes())
	}
	r.vipkv("tenant", "place", "bank", "--reset", "--wait")
	run(r.t, nil, r.helm("upgrade", "--set", "podAnnotations.round=two", "--wait")...)
	r.checkSize(3)
}

func (r *release) backUpAndRestore() {
	written := r.load.acknowledged()
	r.runCronJob("vipkv-backup")
	r.runCronJob("vipkv-backup-prune")
	admin := r.kubectl("get", "secret", "vipkv-admin", "-o", "go-template={{.data.credential | base64decode}}")
	run(r.t, nil, build(r.t), "-e", clientsEndpoint, "--credential", admin,
		"restore", "--from", "dir:"+r.backups, "--tenant", "shop", "--as", "copy")
	checkKeys(r.t, openClient(r.t, r.vipkv("tenant", "credential", "create", "copy")), written)
}

// reinstall uninstalls the release, and installs it again on its volumes, with Secrets of the user's own.
func (r *release) reinstall() {
	run(r.t, nil, "helm", "uninstall", "vipkv", "--wait")
	r.kubectl("wait", "pods", "-l", "app.kubernetes.io/name=vipkv", "--for=delete", "--timeout", patience.String())
	for name, key := range map[string]string{"keyfile": "keyfile", "admin": "credential"} {
		value := r.kubectl("get", "secret", "vipkv-"+name, "-o", fmt.Sprintf("go-template={{.data.%s | base64decode}}", key))
		r.kubectl("create", "secret", "generic", "own-"+name, "--from-file="+key+"="+r.file(value))
	}
	r.kubectl("delete", "secret", "vipkv-admin")
	r.refused("the Secret vipkv-admin is missing", r.helm("install")...)

	// No Vault listens in the pod. That a node tries it shows that it has read the service and its token.
	r.kubectl("create", "secret", "generic", "vault", "--from-literal=token=none")
	run(r.t, nil, r.helm("upgrade", "--install", "--wait", "--set", "secrets.keyfile=own-keyfile,secrets.admin=own-admin",
		"--set", "vault.secret=vault,vault.services.bank.address=http://127.0.0.1:8200,vault.services.bank.token-file=token")...)
	r.checkSize(3)
	r.await("connection refused", "logs", "vipkv-0")
	r.await("backup-credential", "get", "secret", "own-admin", "-o", "yaml")
}
