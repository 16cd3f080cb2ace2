package kube

import (
	"testing"
	"time"
)

// kv-0 runs but is cut off. A rollout deletes kv-2, which waits because the quorum needs it. The operator deletes kv-0 to
// repair it. No range needs kv-0, so it must not wait for kv-2.
func TestBrokenPodStopsBeforeThePodThatWaitsForIt(t *testing.T) {
	story(t, "", 3, func(t *testing.T, w *world) {
		w.objects["pods/kv-0"].Status.Conditions = nil
		w.node(2).Needed, w.node(3).Needed = 2, 2
		w.objects["pods/kv-2"].Metadata.DeletionTimestamp = time.Now().Add(9 * time.Minute)
		w.objects["pods/kv-0"].Metadata.DeletionTimestamp = time.Now().Add(10 * time.Minute)
		expect(t, w.AwaitStop(within(t, 5*time.Minute), "kv-0", 1), "")
	})
}

// Argo CD, when it tracks by label, gives the StatefulSet the application's name as app.kubernetes.io/instance. The pods
// keep the release's name. Both guards of the quorum must still hold.
func TestGuardsHoldWhenArgoRelabelsTheStatefulSet(t *testing.T) {
	relabel := func(w *world) {
		w.objects["statefulsets/kv"].Metadata.Labels["app.kubernetes.io/instance"] = "prod-kv"
		w.objects["pods/kv-0"].Status.Conditions = nil
		w.node(3).Needed = 2
	}
	story(t, "before a change", 3, func(t *testing.T, w *world) {
		relabel(w)
		if w.Prepare(within(t, time.Minute), Keyfile{Secret: "kv-keyfile"}, Size{"kv": 3}) == nil {
			t.Fatal("the rollout may begin while kv-0 is not ready")
		}
	})
	story(t, "before a stop", 3, func(t *testing.T, w *world) {
		relabel(w)
		w.objects["pods/kv-2"].Metadata.DeletionTimestamp = time.Now().Add(10 * time.Minute)
		if w.AwaitStop(within(t, time.Minute), "kv-2", 3) == nil {
			t.Fatal("kv-2 stops although two ranges need it for their quorum")
		}
	})
}

// kv-4, kv-3 and the unready kv-0 are deleted in this order.
func TestUnreadyPodPassesOnlyPodsThatCannotStop(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*world)
		says   string
	}{
		"the first can stop":      {func(*world) {}, "kv-4 stops first"},
		"the first is needed":     {func(w *world) { w.node(5).Needed = 1 }, ""},
		"the first is emptied":    {func(w *world) { w.node(5).Decommissioning = true }, ""},
		"another passes it":       {func(w *world) { w.node(5).Needed, w.objects["pods/kv-3"].Status.Conditions = 1, nil }, "kv-3 stops first"},
		"it is itself still used": {func(w *world) { w.node(5).Needed, w.node(1).Needed = 1, 2 }, "2 ranges need node 1"},
	} {
		story(t, name, 5, func(t *testing.T, w *world) {
			for i, pod := range []string{"kv-4", "kv-3", "kv-0"} {
				w.objects["pods/"+pod].Metadata.DeletionTimestamp = time.Now().Add(time.Duration(8+i) * time.Minute)
			}
			w.objects["pods/kv-0"].Status.Conditions = nil
			c.change(w)
			expect(t, w.AwaitStop(within(t, time.Minute), "kv-0", 1), c.says)
		})
	}
}
