//go:build deploy

package deploy

import (
	"errors"
	"io"
	"maps"
	"os"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// render returns the chart's objects as YAML, by kind and name.
func render(t *testing.T, args ...string) map[string]string {
	t.Helper()
	return renderChart(t, chart, args...)
}

func renderChart(t *testing.T, chart string, args ...string) map[string]string {
	t.Helper()
	run(t, nil, append([]string{"helm", "lint", "--strict", chart}, args...)...)
	text := run(t, nil, append([]string{"helm", "template", "vipkv", chart, "--namespace=db"}, args...)...)
	objects := map[string]string{}
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var object map[string]any // unlike Helm, this refuses a key that is given twice
		err := decoder.Decode(&object)
		if errors.Is(err, io.EOF) {
			return objects
		}
		must(t, err)
		if metadata, ok := object["metadata"].(map[string]any); ok {
			normal, err := yaml.Marshal(object)
			must(t, err)
			objects[object["kind"].(string)+"/"+metadata["name"].(string)] = string(normal)
		}
	}
}

func TestRenderDefaults(t *testing.T) {
	objects := render(t)
	for name, text := range objects {
		if strings.HasPrefix(name, "Secret/") || strings.HasPrefix(name, "CronJob/") || strings.Contains(text, "monitoring.coreos.com") {
			t.Errorf("the defaults have %s", name)
		}
		if strings.Contains(text, "publishNotReadyAddresses") != (name == "Service/vipkv-nodes") {
			t.Errorf("only the headless Service may publish unready pods: %s", name)
		}
	}
	pods := func(objects map[string]string) string {
		_, template, _ := strings.Cut(objects["StatefulSet/vipkv"], "\n    template:")
		return template
	}
	if pods(objects) == "" || pods(objects) != pods(render(t, "--set=replicas=5,pools.vip.replicas=3")) {
		t.Error("scaling would restart the pods")
	}
}

func TestRenderEverything(t *testing.T) {
	objects := render(t, "-f", "testdata/everything.yaml")
	for name, wants := range map[string][]string{
		"StatefulSet/vipkv": {"replicas: 5", "path: /votez", "await-stop", "--wait=580s", "--set=cache-bytes=1073741824", "--listen-api",
			"kv.example.net", "secretName: own-keyfile", "--admin-secret=own-admin", "name: vault-token", "DoNotSchedule", "storage: 100Gi",
			"sync-options: Prune=false,Delete=false", "--cors-origin=https://app.example.com", "resource: requests.cpu"},
		"StatefulSet/vipkv-vip":        {"--locality=pool=vip", "--locality=rack=7", "disk: nvme", "storage: 500Gi", "storageClassName: fast", "--names=vipkv-pool-vip,"},
		"PodDisruptionBudget/vipkv":    {"maxUnavailable: 1"},
		"Service/vipkv":                {"port: 7403", "type: LoadBalancer", "component: node\n"},
		"Service/vipkv-pool-vip":       {"port: 7403", "type: ClusterIP", "component: node-vip"},
		"Service/vipkv-link":           {"port: 7401", "192.0.2.0/24"},
		"Role/vipkv":                   {"own-admin"},
		"Role/vipkv-hooks":             {"own-admin", "own-keyfile", "- patch"},
		"Job/vipkv-prepare":            {"--pods=vipkv=5,vipkv-vip=3", "--keyfile-secret=own-keyfile"},
		"Job/vipkv-finish":             {"--pods=vipkv=5,vipkv-vip=3"},
		"ConfigMap/vipkv-key-services": {"token-file: token"},
		"CronJob/vipkv-backup":         {"--to=s3://backups/prod", "key: backup-credential", "name: s3\n"},
		"CronJob/vipkv-backup-prune":   {"--keep=30d", "name: s3-prune"},
		"ServiceMonitor/vipkv":         {"replacement: chat", "release: prometheus"},
		"PrometheusRule/vipkv":         {`absent(up{job="chat"})`},
	} {
		for _, want := range wants {
			if !strings.Contains(objects[name], want) {
				t.Errorf("%s lacks %q:\n%s", name, want, objects[name])
			}
		}
	}
	alerts, err := os.ReadFile(root + "/deploy/prometheus/alerts.yml")
	must(t, err)
	if got, want := strings.Count(objects["PrometheusRule/vipkv"], "alert: "), strings.Count(string(alerts), "alert: "); got != want {
		t.Errorf("the chart has %d of %d alerts", got, want)
	}
}

func TestRenderQuotesNames(t *testing.T) {
	names := []string{"secrets.keyfile", "secrets.admin", "priorityClassName", "storage.className", "vault.secret",
		"backup.secret", "backup.prune.secret", "backup.volumeClaim"}
	objects := render(t, "-f", "testdata/everything.yaml", "--set-string", strings.Join(names, "=12345,")+"=12345")
	for name, text := range objects {
		if strings.Contains(text, " 12345\n") {
			t.Errorf("%s has a number as a name:\n%s", name, text)
		}
	}
	if _, err := try(t, nil, "helm", "template", "on", chart); err == nil || !strings.Contains(err.Error(), "a word of YAML") {
		t.Errorf("a release named on: %v", err)
	}
}

func TestRenderRefusesBadValues(t *testing.T) {
	for values, want := range map[string]string{
		"replicas=2":                      "/replicas",
		"replica=5":                       "'replica' not allowed",
		"pools.vip.replicas=1":            "/pools/vip/replicas",
		"pools.VIP.replicas=3":            "does not match pattern",
		"locality.pool=vip":               "invalid propertyName",
		"dataDirectory=/tmp/store":        "/dataDirectory",
		"terminationGracePeriodSeconds=5": "/terminationGracePeriodSeconds",
		"backup.enabled=true":             "backup.destination must be",
		"backup.prune.keep=30d,backup.destination=dir:/backups": "backup.destination must be",
	} {
		if _, err := try(t, nil, "helm", "template", "vipkv", chart, "--set", values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want an error with %q, have %v", values, want, err)
		}
	}
}

// Argo CD may overwrite the instance label of a Service.
func TestRenderMonitorNeedsNoInstanceLabel(t *testing.T) {
	const label = "vipkv/release: vipkv"
	objects := render(t, "-f", "testdata/everything.yaml")
	_, selector, _ := strings.Cut(objects["ServiceMonitor/vipkv"], "matchLabels:")
	if strings.Contains(selector, "app.kubernetes.io/instance") || !strings.Contains(selector, label) ||
		!strings.Contains(objects["Service/vipkv-nodes"], label) {
		t.Errorf("the selector is%s\nand the Service:\n%s", selector, objects["Service/vipkv-nodes"])
	}
}

func TestRenderBackupIdentity(t *testing.T) {
	objects := render(t, "-f", "testdata/everything.yaml", "--set=backup.serviceAccountName=writer,backup.prune.serviceAccountName=deleter",
		"--set=backup.podAnnotations.team=db,backup.volumeClaim=share,backup.prune.args={--dry-run}",
		`--set-json=backup.extraVolumes=[{"name":"ca","configMap":{"name":"own-ca"}}],backup.extraVolumeMounts=[{"name":"ca","mountPath":"/ca"}]`)
	for name, own := range map[string][]string{
		"CronJob/vipkv-backup":       {"serviceAccountName: writer"},
		"CronJob/vipkv-backup-prune": {"serviceAccountName: deleter", "--dry-run"},
	} {
		for _, want := range append(own, "team: db", "name: own-ca", "mountPath: /ca", "claimName: share", "mountPath: /backups") {
			if !strings.Contains(objects[name], want) {
				t.Errorf("%s lacks %q:\n%s", name, want, objects[name])
			}
		}
	}
}

// A copy of the chart's folder works as a dependency, and takes no name from its parent.
func TestRenderAsDependency(t *testing.T) {
	parent := t.TempDir()
	must(t, os.CopyFS(parent+"/charts/vipkv", os.DirFS(chart)))
	must(t, os.WriteFile(parent+"/Chart.yaml", []byte(`{apiVersion: v2, name: parent, version: 1.0.0,
  dependencies: [{name: vipkv, version: ">=0.0.0-0", condition: vipkv.enabled}]}`), 0o600))
	text := run(t, nil, "helm", "template", "outer", parent, "--set=vipkv.enabled=true,vipkv.fullnameOverride=store",
		"--set=vipkv.prometheus.rules=true,vipkv.backup.enabled=true,vipkv.backup.destination=s3://b/p,vipkv.pools.vip.replicas=3")
	if strings.Contains(text, "outer") || !strings.Contains(text, "--pods=store=3,store-vip=3") || !strings.Contains(text, "alert: ") {
		t.Errorf("want the name store everywhere, and the alerts:\n%s", text)
	}
	if text := run(t, nil, "helm", "template", "outer", parent, "--set=vipkv.enabled=false"); strings.Contains(text, "kind:") {
		t.Errorf("a disabled dependency renders:\n%s", text)
	}
}

// With --reuse-values, Helm renders the new templates with the defaults of the chart that was first installed.
func TestRenderWithTheFirstChartsDefaults(t *testing.T) {
	reused := t.TempDir() + "/vipkv"
	must(t, os.CopyFS(reused, os.DirFS(chart)))
	first, err := os.ReadFile("testdata/first-values.yaml")
	must(t, err)
	must(t, os.WriteFile(reused+"/values.yaml", first, 0o600))

	var defaults map[string]any
	text, err := os.ReadFile(chart + "/values.yaml")
	must(t, errors.Join(err, yaml.Unmarshal(text, &defaults)))
	allOn := append(switchesOf("", defaults), "--set=backup.destination=s3://b/p,backup.prune.keep=30d,pools.vip.replicas=3")
	kept := t.TempDir() + "/kept.yaml" // the defaults that have changed since, which such an upgrade must keep
	must(t, os.WriteFile(kept, []byte("backup: {args: [--full-after=300, --full-after-age=1d]}"), 0o600))
	for _, args := range [][]string{nil, allOn, {"-f", "testdata/everything.yaml"}} {
		want, got := render(t, append([]string{"-f", kept}, args...)...), renderChart(t, reused, args...)
		if !maps.Equal(got, want) {
			maps.DeleteFunc(got, func(name, text string) bool { return text == want[name] })
			t.Errorf("with %q, objects are missing, or differ from those of a new install: %v", args, got)
		}
	}
}

// switchesOf returns the flags that turn on each value that is false.
func switchesOf(prefix string, values map[string]any) (flags []string) {
	for name, value := range values {
		if inner, ok := value.(map[string]any); ok {
			flags = append(flags, switchesOf(prefix+name+".", inner)...)
		} else if on, ok := value.(bool); ok && !on {
			flags = append(flags, "--set="+prefix+name+"=true")
		}
	}
	return flags
}

// An upgrade must not send the clients of large pools through a few shared pods.
func TestRenderMainServiceHasAllPodsByDefault(t *testing.T) {
	if service := render(t, "--set=pools.vip.replicas=3")["Service/vipkv"]; service == "" || strings.Contains(service, "component:") {
		t.Errorf("the main Service is:\n%s", service)
	}
}

// The main Service may lead only to the shared pods, so neither a pool's pods nor its clients may depend on it.
func TestRenderPoolNeedsNoSharedPod(t *testing.T) {
	objects := render(t, "--set=pools.vip.replicas=3,pools.vip.service.type=LoadBalancer,pools.vip.service.annotations.team=bank")
	for name, wants := range map[string][]string{
		"Service/vipkv":          {"type: ClusterIP"},
		"Service/vipkv-pool-vip": {"type: LoadBalancer", "team: bank"},
		"StatefulSet/vipkv-vip":  {"vipkv.db.svc:7400,", ",vipkv-vip-2.vipkv-nodes.db.svc:7400"},
	} {
		for _, want := range wants {
			if !strings.Contains(objects[name], want) {
				t.Errorf("%s lacks %q:\n%s", name, want, objects[name])
			}
		}
	}
}
