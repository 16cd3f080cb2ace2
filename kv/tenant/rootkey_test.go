package tenant_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/version"
)

// records implements tenant.Records on the fixture's store. It collects the keys passed to EraseHistory.
type records struct {
	f      *fixture
	erased []string
}

// Keys implements tenant.Records.
func (r *records) Keys(ctx context.Context, after string, limit int) (out []string, err error) {
	items, err := r.f.kv.Scan(ctx, "")
	for _, item := range items {
		if item.Key > after && len(out) < limit {
			out = append(out, item.Key)
		}
	}
	return out, err
}

// EraseHistory implements tenant.Records.
func (r *records) EraseHistory(_ context.Context, key string) error {
	r.erased = append(r.erased, key)
	return nil
}

// rotated returns a fixture with a root key of its own, a keyfile with that key and a second one, and a keyfile with
// only the second.
func rotated(t *testing.T) (f *fixture, both, fresh *encryption.Keyfile) {
	t.Helper()
	path := t.TempDir() + "/keyfile"
	load := func(err error) *encryption.Keyfile {
		t.Helper()
		k, loadErr := encryption.LoadKeyfile(path)
		if err := errors.Join(err, loadErr); err != nil {
			t.Fatal(err)
		}
		return k
	}
	f = newFixture(t, nil)
	f.keys = load(encryption.CreateKeyfile(path))
	_, err := encryption.AddRootKey(path)
	both = load(err)
	fresh = load(encryption.RemoveRootKey(path, "k1"))
	f.registry, err = tenant.NewRegistry(tenant.RegistryConfig{
		ClusterVersion: version.Fixed(version.Newest),
		KV:             f.kv, Service: both, RootKey: both.Active(), Pepper: both.Pepper(), Now: f.clock, Fingerprint: ownAuthority})
	if err != nil {
		t.Fatal(err)
	}
	return f, both, fresh
}

// A stolen root key opened everything forever. After a rotation, all tenants' keys open with the new root key alone,
// all records were sealed again, and none has an older version. An interrupted rotation continues.
func TestRootKeyIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, both, fresh := rotated(t)
		for _, name := range strings.Split("abcdefghijklmnopqrstuvwxyz", "") {
			f.create(t, name) // four records each: more than a page
		}
		if _, err := f.registry.Delete(t.Context(), "b"); err != nil { // has no keys
			t.Fatal(err)
		}
		if err := f.registry.ActivateRootKey(t.Context(), both.RootKeys()[1]); err != nil {
			t.Fatal(err)
		}
		record, _ := f.create(t, "late")
		if record.Keys.Keks[0].RootVersion != "k2" {
			t.Errorf("a new tenant's keys are wrapped by %s", record.Keys.Keks[0].RootVersion)
		}
		data, using := &records{f: f}, ""
		run := func(d time.Duration, service *encryption.Keyfile) {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			s := tenant.NewResealer(tenant.ResealerConfig{KV: f.kv, Service: service, Records: data, DrainDelay: 30 * time.Second,
				IsLeader: func() bool { return true }, SkipRewrite: func(string) bool { return false },
				UseRootKey: func(key string) error { using = key; return nil }})
			if err := s.Run(ctx); err != nil {
				t.Error(err)
			}
		}
		done := func() bool {
			t.Helper()
			record, err := f.registry.RootKey(t.Context())
			if err != nil || record.Id != "k2" {
				t.Fatalf("%v, %v", record, err)
			}
			return record.Done
		}
		run(20*time.Second, both)
		if using != "k2" || len(data.erased) != 0 || done() {
			t.Fatalf("too early: %d records, using %q", len(data.erased), using)
		}
		run(time.Minute, fresh) // the old key was removed from the keyfile too early
		if done() {
			t.Fatal("the old key is called unused, and tenants' keys are wrapped by it")
		}
		run(time.Minute, both)
		if !done() {
			t.Fatal("not done")
		}
		tenants, err := f.registry.List(t.Context())
		if err != nil || len(tenants) != 27 {
			t.Fatalf("%d tenants, %v", len(tenants), err)
		}
		for _, r := range tenants {
			if r.Keys == nil {
				continue
			}
			if _, err := encryption.Unlock(t.Context(), fresh, r.Keys, encryption.Options{}); err != nil {
				t.Errorf("%s: %v", r.Name, err)
			}
		}
		items, err := f.kv.Scan(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		for _, item := range items {
			if !slices.Contains(data.erased, item.Key) {
				t.Errorf("%s has its older versions", item.Key)
			}
		}
	})
}

// Nodes of a cluster without a RootKeyRecord may have sealed with different keys. One of them decides, and no other key
// counts as unused before the records are sealed again.
func TestTheFirstRootKeyRecordBindsAllNodes(t *testing.T) {
	f, both, _ := rotated(t)
	for _, key := range both.RootKeys() {
		registry, err := tenant.NewRegistry(tenant.RegistryConfig{ClusterVersion: version.Fixed(version.Newest), KV: f.kv, Service: both,
			RootKey: key, OtherRootKeys: true, Pepper: both.Pepper(), Fingerprint: ownAuthority})
		if err != nil {
			t.Fatal(err)
		}
		if record, err := registry.EnsureRootKey(t.Context()); err != nil || record.Id != "k1" || record.Done {
			t.Errorf("the node with %s has %v, %v", key.ID, record, err)
		}
	}
}

// flakyRecords fails the second EraseHistory of the RootKeyRecord, which is the last step of a rotation.
type flakyRecords struct {
	records
	erases int // of the RootKeyRecord
}

// EraseHistory implements tenant.Records.
func (r *flakyRecords) EraseHistory(_ context.Context, key string) error {
	if key == tenant.RootKeyRecordKey {
		if r.erases++; r.erases == 2 {
			return errors.New("the range is busy")
		}
	}
	return nil
}

// A rotation counted as done although its last step had failed, which left a version sealed by the old root key.
func TestRotationRetriesItsLastErase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, both, _ := rotated(t)
		if err := f.registry.ActivateRootKey(t.Context(), both.RootKeys()[1]); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		data := &flakyRecords{records: records{f: f}}
		s := tenant.NewResealer(tenant.ResealerConfig{KV: f.kv, Service: both, Records: data,
			IsLeader: func() bool { return true }, SkipRewrite: func(string) bool { return false },
			UseRootKey: func(string) error { return nil }})
		if err := s.Run(ctx); err != nil {
			t.Fatal(err)
		}
		record, err := f.registry.RootKey(t.Context())
		if err != nil || !record.Done || data.erases != 3 {
			t.Errorf("%d erases, want 3: %v, %v", data.erases, record, err)
		}
	})
}
