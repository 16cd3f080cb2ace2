package kube

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption"
)

// drop deletes the objects whose paths begin with one of the prefixes.
func (w *world) drop(prefixes ...string) {
	for _, prefix := range prefixes {
		maps.DeleteFunc(w.objects, func(path string, _ *object) bool { return strings.HasPrefix(path, prefix) })
	}
}

// expectNoFounding fails if the first pod founds a cluster on a new volume.
func (w *world) expectNoFounding(t *testing.T) {
	t.Helper()
	dir := newVolume(t)
	if err := w.Enrol(within(t, time.Minute), "kv-0", dir); err == nil || instruction(t, dir).IsSet() {
		t.Fatalf("the first pod has the instruction %+v: %v", instruction(t, dir), err)
	}
}

func TestEmptyAdminSecret(t *testing.T) {
	story(t, "founds no second cluster while no pod is ready", 3, func(t *testing.T, w *world) {
		w.add("secrets/kv-admin")
		w.drop("pods/")
		w.expectNoFounding(t)
	})
	story(t, "permits no scale-down", 5, func(t *testing.T, w *world) {
		w.add("secrets/kv-admin")
		expect(t, w.Prepare(within(t, time.Minute), generated(), Size{"kv": 3}), "refused: the volume claim data-kv-0 exists")
	})
	story(t, "of the user's own founds one cluster", 0, func(t *testing.T, w *world) {
		w.add("secrets/kv-admin").Data[backupCredentialKey] = []byte("of another cluster")
		expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 3}), "")
		w.add("persistentvolumeclaims/data-kv-0")
		expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 3}), "") // the install is repeated
		expect(t, w.Enrol(within(t, time.Second), "kv-0", newVolume(t)), "is founding")
		dir := newVolume(t) // the first volume is lost before anybody has the credential
		expect(t, w.Enrol(within(t, time.Second), "kv-0", dir), "is founding")
		becomeMember(t, dir, 1)
		expect(t, encryption.WritePrivate(dir.AdminCredentialPath(), []byte("admin\n")), "")
		expect(t, w.Enrol(within(t, time.Second), "kv-0", dir), "")
		data := w.objects["secrets/kv-admin"].Data
		if len(data) != 2 || string(data[backupCredentialKey]) != "role backup" {
			t.Fatalf("the Secret has %q", data)
		}
		delete(data, credentialKey)
		w.expectNoFounding(t)
	})
}

func TestInstallOnOtherVolumes(t *testing.T) {
	story(t, "claims without labels get no new Secrets", 0, func(t *testing.T, w *world) {
		w.add("persistentvolumeclaims/data-kv-1").Metadata.Labels = nil
		expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 3}), "refused: the volume claim data-kv-1 exists")
		w.expectNoFounding(t)
	})
	story(t, "the claims of another release do not count", 0, func(t *testing.T, w *world) {
		w.add("persistentvolumeclaims/data-kv-two-0").Metadata.Labels["app.kubernetes.io/instance"] = "kv-two"
		expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 3}), "")
	})
	story(t, "a credential without volumes is refused", 3, func(t *testing.T, w *world) {
		w.drop("pods/", "statefulsets/", "persistentvolumeclaims/")
		expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 3}), "but the release has no volume claims")
		w.drop("secrets/kv-admin")
		expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 3}), "")
		if string(w.objects["secrets/kv-keyfile"].Data[keyfileKey]) != "keys" {
			t.Fatal("the keyfile has changed")
		}
	})
}

func TestSecretsBelongToNoApplication(t *testing.T) {
	story(t, "by their labels", 0, func(t *testing.T, w *world) {
		expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 3}), "")
		if selected, err := w.list(t.Context(), "secrets"); err != nil || len(selected) > 0 {
			t.Fatalf("a tool that prunes by the release's label would delete %d Secrets: %v", len(selected), err)
		}
	})
}

func TestFinishDeletesOnlyEmptiedClaims(t *testing.T) {
	story(t, "not a copy, or a volume of an earlier cluster", 3, func(t *testing.T, w *world) {
		w.add("persistentvolumeclaims/data-kv-0-20260101")
		w.add("persistentvolumeclaims/data-kv-4")
		expect(t, w.Finish(t.Context(), Size{"kv": 3}), "")
		if claims, _ := w.list(t.Context(), "persistentvolumeclaims"); len(claims) != 5 {
			t.Fatal(len(claims), "of 5 claims are left")
		}
	})
	story(t, "also without labels, and after an interruption", 5, func(t *testing.T, w *world) {
		w.objects["persistentvolumeclaims/data-kv-4"].Metadata.Labels = nil
		expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 3}), "")
		w.drop("pods/kv-3", "pods/kv-4", "persistentvolumeclaims/data-kv-3")
		expect(t, w.Finish(within(t, time.Minute), Size{"kv": 3}), "")
		if w.objects["persistentvolumeclaims/data-kv-4"] != nil || len(w.nodes) != 3 {
			t.Fatal("the claim or a node is left")
		}
	})
}

func TestImmutableAdminSecret(t *testing.T) {
	story(t, "costs one credential, and delays no repair", 3, func(t *testing.T, w *world) {
		w.immutable = true
		dir := newVolume(t)
		w.addNode("kv-0")
		becomeMember(t, dir, 4)
		expect(t, w.Enrol(within(t, time.Minute), "kv-0", dir), "publish a credential for backups")
		if w.created != 1 || len(w.nodes) != 3 {
			t.Fatalf("%d credentials were created, and there are %d nodes", w.created, len(w.nodes))
		}
	})
}
