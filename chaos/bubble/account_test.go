package bubble_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// Usage is stored by name. A new customer with the name of a deleted one sees only its own.
func TestOwnUsageLeavesOutAFormerTenantOfTheName(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		m := newMetered(t, options(t))
		defer m.close()
		ctx := t.Context()
		_, err := m.through[1].Put(ctx, []byte("k"), make([]byte, 100<<10), client.PutOptions{})
		must(t, err)
		time.Sleep(10 * time.Second)
		_, err = m.admin.DeleteTenant(ctx, "acme")
		must(t, err)
		time.Sleep(5 * time.Minute)

		second, credential, err := m.admin.CreateTenant(ctx, "acme")
		must(t, err)
		own := m.through[1].WithCredential(credential)
		_, err = own.Put(ctx, []byte("k"), nil, client.PutOptions{})
		must(t, err)
		time.Sleep(10 * time.Second)
		var all, seen uint64
		for row, err := range m.admin.Usage(ctx, "acme", time.Time{}, time.Time{}) {
			must(t, err)
			all += row.Units
		}
		for row, err := range own.Usage(ctx, time.Time{}, time.Time{}) {
			must(t, err)
			if seen += row.Units; row.TenantId != second.Id {
				t.Errorf("the tenant %d sees %v", second.Id, row)
			}
		}
		if all != 101 || seen != 1 {
			t.Errorf("the name has %d units, of which the tenant sees %d", all, seen)
		}
	})
}
