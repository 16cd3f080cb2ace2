//go:build deploy

package deploy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/suite/balancer/writertest"
)

// npmProject is the variable that tells a test in a box where installTypeScript has put the package.
const npmProject = "NPM_PROJECT"

// installTypeScript builds the npm package, and installs it into an empty project. It must precede enterBox, because npm
// needs the network. In the box it does nothing.
func installTypeScript(t *testing.T) {
	if os.Getenv("BOX") != "" {
		return
	}
	dir := t.TempDir()
	run(t, nil, root+"/tools/clients/run.sh", "dist", "typescript")
	packages, err := filepath.Glob(root + "/bin/dist/vipkv-*.tgz")
	if len(packages) != 1 {
		t.Fatalf("want one npm package, have %v, %v", packages, err)
	}
	run(t, nil, "cp", packages[0], root+"/kv/client/typescript/test/writer.mjs", dir)
	run(t, nil, "npm", "install", "--prefix", dir, "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline",
		filepath.Join(dir, filepath.Base(packages[0])))
	t.Setenv(npmProject, dir)
}

// startTypeScript starts a client with the default timeout of 10 s. Unlike Go's, it connects only to the Service.
func (r *release) startTypeScript() *writertest.Writer {
	credential := r.vipkv("tenant", "credential", "create", "shop")
	program := writertest.Command(clientsEndpoint, credential, "node", filepath.Join(os.Getenv(npmProject), "writer.mjs"), "10")
	w := writertest.Start(r.t, "typescript", program)
	w.AwaitProgress()
	return w
}

// cutOff cuts each pod off from its peers in turn, so that one of them has the TypeScript client's connection. kube-proxy
// keeps that connection when the pod leaves the Service.
func (r *release) cutOff() {
	pods := []string{"vipkv-0", "vipkv-1", "vipkv-2"}
	for _, pod := range pods {
		ip := r.kubectl("get", "pod", pod, "-o", "jsonpath={.status.podIP}")
		// The box routes between the pods. Its own clients and the kubelet do not pass this hook.
		run(r.t, nil, "nft", strings.ReplaceAll("add table ip cut; add chain ip cut pods { type filter hook forward priority 0; }; "+
			"add rule ip cut pods ip saddr POD drop; add rule ip cut pods ip daddr POD drop", "POD", ip))
		r.await("False", "get", "pod", pod, "-o", `jsonpath={.status.conditions[?(@.type=="Ready")].status}`)
		r.typescript.AwaitProgress()
		run(r.t, nil, "nft", "delete table ip cut")
		r.awaitReady(pods...)
	}
}
