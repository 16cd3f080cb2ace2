package gateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newOneStore(t)
		s.split(plain("b"))
		first := puts("a", "aa", "b") // leaves a mark on "a"
		first.Mutations[0].TtlMs = 60_000
		oldest := s.commit(first)
		for range 999 {
			s.commit(puts("a"))
		}
		s.checkDelete("a", "aa", s.begin(), 1)
		s.abandon(plain("p"), false, puts("a"))
		page, err := s.Versions(s.ctx, &vipkvpb.VersionsRequest{Key: []byte("a")})
		if err != nil || len(page.Versions) != 1000 || !page.More || string(page.Lock.GetPrimary().GetName()) != "p" {
			t.Fatalf("%d versions, lock %v: %v", len(page.GetVersions()), page.GetLock(), err)
		}
		if v := page.Versions[0]; !v.Deleted || v.Transaction != 0 {
			t.Errorf("the newest version: %v", v)
		}
		page, err = s.Versions(s.ctx, &vipkvpb.VersionsRequest{Key: []byte("a"), Before: page.Versions[999].Version})
		if err != nil || len(page.Versions) != 1 || page.More {
			t.Fatalf("the second page: %v, %v", page, err)
		}
		v := page.Versions[0]
		if v.Version != oldest || v.Transaction == 0 || v.ExpiresMs == 0 || !bytes.Equal(v.RequestId, first.RequestId.Id) {
			t.Errorf("the oldest version: %v", v)
		}
	})
}

func TestLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newOneStore(t)
		s.commit(puts("a", "z"))
		var want []string
		for i := range 100 { // more than a page
			want = append(want, fmt.Sprintf("%04000d", i))
		}
		r := puts(append(want, "z")...)
		r.Appends = batchTo("s").Appends
		s.abandon(plain("z"), false, r)
		s.split(plain("b"))
		var got []string
		pages := 0
		for token := []byte(nil); pages == 0 || len(token) > 0; pages++ {
			page, err := s.Locks(s.ctx, &vipkvpb.LocksRequest{ResumeToken: token})
			if err != nil {
				t.Fatal(err)
			}
			for _, l := range page.Locks {
				got = append(got, map[bool]string{true: "stream "}[l.On.Stream]+string(l.On.Name))
			}
			token = page.ResumeToken
		}
		if !slices.Equal(got, append(want, "z", "stream s")) || pages != 3 {
			t.Errorf("%d locks on %d pages", len(got), pages)
		}
		for _, token := range []string{"h", "j", "t"} {
			if _, err := s.Locks(s.ctx, &vipkvpb.LocksRequest{ResumeToken: []byte(token)}); !errors.As(err, new(*rpcerr.InvalidArgumentError)) {
				t.Errorf("token %s: %v", token, err)
			}
		}
		neighbour, _ := authz.NewPrincipal(storeTenant-1, authz.RoleTenant)
		page, err := s.Locks(context.WithValue(s.ctx, callerKey{}, &caller{principal: neighbour}), &vipkvpb.LocksRequest{})
		if err != nil || len(page.Locks)+len(page.ResumeToken) != 0 {
			t.Errorf("another tenant of the range sees %d locks: %v", len(page.GetLocks()), err)
		}
	})
}
