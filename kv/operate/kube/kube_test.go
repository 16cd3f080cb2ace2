package kube

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto"
)

func generated() Keyfile { return Keyfile{Secret: "kv-keyfile", Create: true} }

func newVolume(t *testing.T) identity.Dir {
	return identity.DirFor(filepath.Join(t.TempDir(), "store"))
}

func instruction(t *testing.T, dir identity.Dir) identity.Instruction {
	in, err := dir.Instruction()
	expect(t, err, "")
	return in
}

// becomeMember does what a node does with an instruction.
func becomeMember(t *testing.T, dir identity.Dir, node proto.NodeID) {
	pending, err := dir.EnsurePending()
	expect(t, err, "")
	public, err := authority.PublicKey(pending.Key)
	expect(t, err, "")
	signer, err := authority.New()
	expect(t, err, "")
	certificate, err := signer.SignMember(public, authority.Member{Cluster: [16]byte{1}, Node: node, Store: proto.StoreID(node), CertificateNumber: 1})
	expect(t, err, "")
	_, err = dir.Certify(certificate, signer.Certificate())
	expect(t, errors.Join(err, dir.Confirm(), dir.ClearInstruction()), "")
}

func TestEnrol(t *testing.T) {
	story(t, "only the first pod founds, and publishes the credentials", 0, func(t *testing.T, w *world) {
		expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 3}), "")
		for _, pod := range []string{"kv-1", "kv-vip-0"} {
			dir := newVolume(t)
			expect(t, w.Enrol(within(t, time.Minute), pod, dir), "not founded yet")
			if instruction(t, dir).IsSet() {
				t.Fatal(pod, "has an instruction")
			}
		}
		dir := newVolume(t)
		expect(t, w.Enrol(within(t, time.Second), "kv-0", dir), "is founding")
		if !instruction(t, dir).Init {
			t.Fatal("the first pod does not found")
		}
		becomeMember(t, dir, 1)
		expect(t, w.Enrol(within(t, time.Second), "kv-0", dir), "has an admin credential yet")
		expect(t, encryption.WritePrivate(dir.AdminCredentialPath(), []byte("admin\n")), "")
		expect(t, w.Enrol(within(t, time.Second), "kv-0", dir), "")
		if data := w.objects["secrets/kv-admin"].Data; string(data[credentialKey]) != "admin" || string(data[backupCredentialKey]) != "role backup" {
			t.Fatalf("the Secret has %q", data)
		}
	})
	for name, c := range map[string]struct {
		harm func(*world)
		says string
	}{
		"deleted": {func(w *world) { delete(w.objects, "secrets/kv-admin") }, "kv-admin is missing"},
		"emptied": {func(w *world) { w.add("secrets/kv-admin") }, "belongs to a cluster"},
		"denied":  {func(w *world) { w.forbidden = true }, "403"},
	} {
		story(t, "no second cluster if the Secret is "+name, 3, func(t *testing.T, w *world) {
			c.harm(w)
			dir := newVolume(t)
			expect(t, w.Enrol(within(t, time.Minute), "kv-0", dir), c.says)
			if instruction(t, dir).IsSet() {
				t.Fatal("the pod has an instruction")
			}
		})
	}
	story(t, "the first pod joins after a lost volume, and removes its predecessor", 3, func(t *testing.T, w *world) {
		dir := newVolume(t)
		expect(t, w.Enrol(within(t, tokenLifetime*3/4), "kv-0", dir), "is joining")
		if in := instruction(t, dir); in.Init || in.Token == "" || w.tokens != 2 {
			t.Fatalf("%+v, after %d tokens", in, w.tokens)
		}
		w.addNode("kv-0")
		becomeMember(t, dir, 4)
		expect(t, w.Enrol(within(t, moveTime/2), "kv-0", dir), "still holds replicas")
		expect(t, w.Enrol(within(t, moveTime), "kv-0", dir), "")
		if len(w.nodes) != 3 || w.nodes[0].Id != 2 {
			t.Fatal(w.nodes)
		}
	})
}

func TestPrepareSecrets(t *testing.T) {
	story(t, "are created once", 0, func(t *testing.T, w *world) {
		expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 3}), "")
		first := w.objects["secrets/kv-keyfile"].Data[keyfileKey]
		expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 3}), "")
		if !bytes.Equal(first, w.objects["secrets/kv-keyfile"].Data[keyfileKey]) {
			t.Fatal("the keyfile has changed")
		}
		file := filepath.Join(t.TempDir(), "keyfile")
		expect(t, encryption.WritePrivate(file, first), "")
		_, err := encryption.LoadKeyfile(file)
		expect(t, err, "")
	})
	story(t, "the user's own must exist and hold a keyfile", 0, func(t *testing.T, w *world) {
		expect(t, w.Prepare(t.Context(), Keyfile{Secret: "own"}, Size{"kv": 3}), "refused: the Secret own is missing")
		w.add("secrets/own")
		expect(t, w.Prepare(t.Context(), Keyfile{Secret: "own"}, Size{"kv": 3}), `has no key "keyfile"`)
	})
	for _, name := range []string{"kv-admin", "kv-keyfile"} {
		story(t, name+" is not created beside volumes", 3, func(t *testing.T, w *world) {
			delete(w.objects, "secrets/"+name)
			err := w.Prepare(t.Context(), generated(), Size{"kv": 3})
			if expect(t, err, name+" is missing"); !errors.Is(err, ErrRefused) || w.objects["secrets/"+name] != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestPrepareRollout(t *testing.T) {
	for unready, says := range map[string]string{"0": "kv-0 is not ready", "1": "kv-1 is not ready", "2": "", "12": "", "012": ""} {
		story(t, "unready "+unready, 3, func(t *testing.T, w *world) {
			for _, ordinal := range unready {
				w.add("pods/kv-" + string(ordinal))
			}
			expect(t, w.Prepare(within(t, time.Minute), generated(), Size{"kv": 3}), says)
		})
	}
}

func TestScaleDown(t *testing.T) {
	three := Size{"kv": 3}
	story(t, "decommissions, and then removes", 5, func(t *testing.T, w *world) {
		w.addNode("elsewhere")
		w.node(6).PeerAddress = "kv-7.kv-nodes.other.svc:7401"
		expect(t, w.Prepare(within(t, moveTime/2), generated(), three), "node 4 is being decommissioned")
		expect(t, w.Prepare(within(t, moveTime), generated(), three), "")
		expect(t, w.Finish(within(t, time.Minute), three), "pod kv-3 has not stopped")
		delete(w.objects, "pods/kv-3")
		delete(w.objects, "pods/kv-4")
		expect(t, w.Finish(within(t, time.Minute), three), "")
		if claims, _ := w.list(t.Context(), "persistentvolumeclaims"); len(claims) != 3 || len(w.nodes) != 4 {
			t.Fatal(claims, w.nodes)
		}
	})
	story(t, "is undone by the next upgrade", 5, func(t *testing.T, w *world) {
		expect(t, w.Prepare(within(t, time.Second), generated(), three), "gave up waiting")
		if expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 5}), ""); len(w.leaving) > 0 {
			t.Fatal(w.leaving)
		}
	})
	story(t, "is refused as a whole", 4, func(t *testing.T, w *world) {
		if expect(t, w.Prepare(t.Context(), generated(), Size{"kv": 2}), "refused: pod kv-3 cannot go"); len(w.leaving) > 0 {
			t.Fatal(w.leaving)
		}
	})
	story(t, "is refused in an install on more volumes", 3, func(t *testing.T, w *world) {
		for _, path := range []string{"pods/kv-0", "pods/kv-1", "pods/kv-2", "statefulsets/kv"} {
			delete(w.objects, path)
		}
		expect(t, w.Prepare(t.Context(), generated(), three), "")
		w.add("persistentvolumeclaims/data-kv-3")
		expect(t, w.Prepare(t.Context(), generated(), three), "data-kv-3 may hold replicas")
	})
	story(t, "is refused if the nodes advertise other addresses", 4, func(t *testing.T, w *world) {
		for _, n := range w.nodes {
			n.PeerAddress = "192.0.2.1:7401"
		}
		expect(t, w.Prepare(t.Context(), generated(), three), "refused: no node advertises")
		delete(w.objects, "pods/kv-3")
		expect(t, w.Finish(t.Context(), three), "refused: no node advertises")
	})
	story(t, "keeps a claim that has replicas", 4, func(t *testing.T, w *world) {
		delete(w.objects, "pods/kv-3")
		expect(t, w.Finish(within(t, moveTime/2), three), "being decommissioned")
		if w.objects["persistentvolumeclaims/data-kv-3"] == nil {
			t.Fatal("the claim is gone")
		}
	})
}

func TestAwaitStop(t *testing.T) {
	remove := func(w *world, pod string, grace time.Duration) {
		w.objects["pods/"+pod].Metadata.DeletionTimestamp = time.Now().Add(grace)
	}
	for name, c := range map[string]struct {
		needed uint32
		change func(*world)
		says   string
	}{
		"healthy":               {0, func(*world) {}, ""},
		"needed":                {2, func(*world) {}, "2 ranges need node 3"},
		"behind another":        {0, func(w *world) { remove(w, "kv-0", 9*time.Minute) }, "kv-0 stops first"},
		"deleted with another":  {0, func(w *world) { remove(w, "kv-1", 10*time.Minute) }, "kv-1 stops first"},
		"ahead of another":      {0, func(w *world) { remove(w, "kv-0", 11*time.Minute) }, ""},
		"behind a dead machine": {0, func(w *world) { remove(w, "kv-0", -time.Second) }, ""},
		"scaled too far":        {0, func(w *world) { w.objects["statefulsets/kv"].Spec.Replicas = 2 }, "no other place"},
		"scaled to zero":        {2, func(w *world) { w.objects["statefulsets/kv"].Spec.Replicas = 0 }, ""},
		"uninstalled":           {2, func(w *world) { delete(w.objects, "statefulsets/kv") }, ""},
		"without its role":      {2, func(w *world) { w.forbidden = true }, ""},
		"only restarted":        {2, func(w *world) { w.add("pods/kv-2") }, ""},
	} {
		story(t, name, 3, func(t *testing.T, w *world) {
			remove(w, "kv-2", 10*time.Minute)
			w.node(3).Needed = c.needed
			c.change(w)
			expect(t, w.AwaitStop(within(t, time.Minute), "kv-2", 3), c.says)
		})
	}
	story(t, "scaled down", 4, func(t *testing.T, w *world) {
		remove(w, "kv-3", 10*time.Minute)
		w.objects["statefulsets/kv"].Spec.Replicas = 3
		if expect(t, w.AwaitStop(within(t, time.Minute), "kv-3", 4), ""); !w.empty(4) {
			t.Fatal("the node stops with its replicas")
		}
	})
}
