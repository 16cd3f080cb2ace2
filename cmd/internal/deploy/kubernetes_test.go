//go:build deploy

package deploy

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/porttest"
)

// startAPIServer starts a Kubernetes API server, and returns the command line of a kubectl for it.
func startAPIServer(t *testing.T) (kubectl []string) {
	dir := t.TempDir()
	etcd, peer, api := "http://"+porttest.Reserve(t), "http://"+porttest.Reserve(t), porttest.Reserve(t)
	serve(t, []string{}, "etcd", "--data-dir", dir+"/etcd", "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer)
	run(t, nil, "openssl", "genrsa", "-out", dir+"/accounts.key", "2048")
	must(t, os.WriteFile(dir+"/tokens", []byte("test-token,test,test,system:masters\n"), 0o600))
	host, port, err := net.SplitHostPort(api)
	must(t, err)
	serve(t, []string{}, "kube-apiserver", "--etcd-servers", etcd, "--cert-dir", dir, "--bind-address", host,
		"--advertise-address", host, "--endpoint-reconciler-type=none", "--secure-port", port,
		"--service-cluster-ip-range=10.0.0.0/24", "--token-auth-file", dir+"/tokens",
		"--service-account-issuer=https://localhost", "--service-account-key-file", dir+"/accounts.key",
		"--service-account-signing-key-file", dir+"/accounts.key")
	must(t, os.WriteFile(dir+"/config", nil, 0o600))
	kubectl = []string{"kubectl", "--kubeconfig", dir + "/config", "--cache-dir", dir + "/cache", "--server", "https://" + api,
		"--certificate-authority", dir + "/apiserver.crt", "--token=test-token", "--namespace=db", "--warnings-as-errors"}
	await(t, "ok", nil, append(kubectl, "get", "--raw=/readyz")...)
	return slices.Clip(kubectl)
}

// podSpec is a part of the Kubernetes type of that name.
type podSpec struct {
	Containers []struct {
		Args           []string
		ReadinessProbe struct{ HTTPGet struct{ Path string } }
		VolumeMounts   []struct{ Name, MountPath string }
	}
}

func TestKubernetes(t *testing.T) {
	kubectl := startAPIServer(t)
	k := func(args ...string) string { return run(t, nil, append(kubectl, args...)...) }
	k("create", "namespace", "db")
	// The server warns about a pod template that breaks the standard, and kubectl makes that an error.
	k("label", "namespace", "db", "pod-security.kubernetes.io/warn=restricted")
	if _, err := try(t, nil, append(kubectl, "create", "deployment", "lax", "--image=lax")...); err == nil ||
		!strings.Contains(err.Error(), "PodSecurity") {
		t.Fatalf("a pod without a security context: %v", err)
	}
	t.Log(k("apply", "--validate=strict", "-f", root+"/deploy/kubernetes"))
	var node podSpec
	must(t, json.Unmarshal([]byte(k("get", "statefulset/vipkv", "-o", "jsonpath={.spec.template.spec}")), &node))

	// The rest follows docs/deploy/containers.md, with processes in place of pods.
	m := newMachine(t)
	keyfile := filepath.Join(m.volume("keyfile"), "keyfile")
	run(t, nil, m.binary, "keyfile", "create", keyfile)
	must(t, os.Chmod(keyfile, 0o440))
	var pods []container
	for i := range 3 {
		name := fmt.Sprintf("vipkv-%d", i)
		pod := container{host: name + ".vipkv-nodes.db.svc", mounts: map[string]string{}}
		for _, v := range node.Containers[0].VolumeMounts {
			pod.mounts[v.MountPath] = map[string]string{"data": name, "keyfile": "keyfile", "tmp": name + "-tmp"}[v.Name]
		}
		m.serve(pod, expand(node.Containers[0].Args, "$(POD)", name, "$(NAMESPACE)", "db",
			"$(DATA)", "/var/lib/vipkv/store", "$(REGION)", "", "$(ZONE)", fmt.Sprint("zone-", i))...)
		pods = append(pods, pod)
	}
	const data = "--data=/var/lib/vipkv/store"
	first := "--endpoints=" + pods[0].host + ":7400"
	m.run(pods[0], "cluster", "init", data)
	admin := "--credential=" + m.run(pods[0], first, "cluster", "credential", "create",
		"--credential=@/var/lib/vipkv/store.identity/admin.credential")
	token := m.run(pods[0], first, admin, "node", "join-token", "create")
	for _, pod := range pods[1:] {
		m.run(pod, "node", "join", data, "--join", pods[0].host+":7401", "--token", token)
	}
	m.await(pods[0], `"healthy":true`, first, admin, "status", "--json")
	m.await(pods[0], "", first, admin, "node", "ok-to-stop", "1")
	m.await(pods[0], "any zone", first, admin, "status")
	for _, pod := range pods {
		probe := m.translate(pod, pod.host+":7402") + node.Containers[0].ReadinessProbe.HTTPGet.Path
		await(t, "ok", nil, "curl", "--noproxy", "*", "-fsS", "http://"+probe)
	}
	must(t, os.WriteFile(filepath.Join(m.dir, "ca.crt"), []byte(m.run(pods[0], first, admin, "cluster", "ca")), 0o600))
	for _, name := range []string{"vipkv.db.svc.cluster.local", "vipkv-0.vipkv-nodes", "vipkv-0.vipkv-nodes.db.svc.cluster.local"} {
		run(t, nil, "openssl", "s_client", "-connect", m.translate(pods[0], pods[0].host+":7400"), "-alpn", "h2",
			"-CAfile", filepath.Join(m.dir, "ca.crt"), "-verify_hostname", name, "-verify_return_error")
	}

	var backup podSpec
	must(t, json.Unmarshal([]byte(k("get", "cronjob/vipkv-backup", "-o", "jsonpath={.spec.jobTemplate.spec.template.spec}")), &backup))
	m.run(pods[0], first, admin, "tenant", "create", "shop")
	job := container{mounts: map[string]string{"/backups": "backups"}, env: map[string]string{
		"VIPKV_CREDENTIAL": m.run(pods[0], first, admin, "cluster", "credential", "create", "--role=backup")}}
	m.run(job, expand(backup.Containers[0].Args, "$(DESTINATION)", "dir:/backups", "vipkv:7400", pods[1].host+":7400")...)

	var prune podSpec
	must(t, json.Unmarshal([]byte(k("get", "cronjob/vipkv-backup-prune", "-o", "jsonpath={.spec.jobTemplate.spec.template.spec}")), &prune))
	if suspended := k("get", "cronjob/vipkv-backup-prune", "-o", "jsonpath={.spec.suspend}"); suspended != "true" {
		t.Errorf("the shipped prune is not suspended: %q", suspended)
	}
	m.run(job, expand(prune.Containers[0].Args, "$(DESTINATION)", "dir:/backups", "$(KEEP)", "30d")...)
}

func expand(args []string, oldNew ...string) (out []string) {
	for _, arg := range args {
		out = append(out, strings.NewReplacer(oldNew...).Replace(arg))
	}
	return out
}
