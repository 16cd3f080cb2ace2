package gateway

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func plain(key string) []byte { return keys.Plain(storeTenant, []byte(key)) }

func puts(names ...string) *vipkvpb.CommitRequest {
	r := &vipkvpb.CommitRequest{}
	for _, key := range names {
		r.Mutations = append(r.Mutations, &vipkvpb.Mutation{Key: []byte(key)})
	}
	return r
}

func (s *oneStore) commit(r *vipkvpb.CommitRequest) uint64 {
	s.t.Helper()
	resp, err := s.Commit(s.ctx, r)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.Version
}

func (s *oneStore) begin() uint64 {
	s.t.Helper()
	resp, err := s.Begin(s.ctx, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.At
}

// checkDelete deletes a span, and checks the number of keys that each step deletes.
func (s *oneStore) checkDelete(start, end string, at uint64, want ...uint64) {
	s.t.Helper()
	var got []uint64
	for next := []byte(start); got == nil || len(next) > 0; {
		resp, err := s.DeleteRange(s.ctx, &vipkvpb.DeleteRangeRequest{Start: next, End: []byte(end), At: at})
		if err != nil {
			s.t.Fatal(err)
		}
		got, next = append(got, resp.Deleted), resp.ResumeKey
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the steps delete %v keys, want %v", got, want)
	}
}

func (s *oneStore) checkKeys(at uint64, want string) {
	s.t.Helper()
	resp, err := s.Scan(s.ctx, &vipkvpb.ScanRequest{At: at})
	got := ""
	for _, item := range resp.GetItems() {
		got += string(item.Key)
	}
	if got != want || err != nil {
		s.t.Errorf("keys %q, want %q: %v", got, want, err)
	}
}

func TestDeleteRange(t *testing.T) {
	many := func(n, width int) (names []string) {
		for i := range n {
			names = append(names, fmt.Sprintf("x%0*d", width-1, i))
		}
		return names
	}
	for name, story := range map[string]func(s *oneStore){
		"range by range, and the past stays": func(s *oneStore) {
			at := s.begin()
			s.split(plain("c"))
			s.split(plain("e"))
			s.checkDelete("b", "e", at, 1, 2)
			s.checkKeys(0, "ae")
			s.checkKeys(at, "abcde")
		},
		"a late duplicate loses no write": func(s *oneStore) {
			at := s.begin()
			s.checkDelete("", "", at, 5)
			s.commit(puts("b", "f"))
			s.checkDelete("", "", at, 0)
			s.checkKeys(0, "bf")
		},
		"the retry of an earlier write brings no key back": func(s *oneStore) {
			r := puts("f") // the gateway gives it an id
			s.checkDelete("", "", s.commit(r), 6)
			s.commit(r)
			s.checkKeys(0, "")
		},
		"a transaction that has read the span fails": func(s *oneStore) {
			r := puts("f")
			r.Unchanged = []*vipkvpb.Unchanged{{Since: s.begin()}}
			s.checkDelete("b", "c", s.begin(), 1)
			if _, err := s.Commit(s.ctx, r); !errors.As(err, new(*rpcerr.ConditionFailedError)) {
				s.t.Error(err)
			}
		},
		"transactions of failed coordinators are ended first": func(s *oneStore) {
			s.abandon(plain("bb"), true, puts("bb"))
			at := s.begin()
			s.abandon(plain("c"), false, puts("c"))
			s.abandon(plain("d"), true, puts("d"))
			s.checkDelete("", "", at, 2, 1, 1, 1)
			s.checkKeys(0, "d")
		},
		"streams stay": func(s *oneStore) {
			s.checkBatch(batchTo("a"), "1")
			s.checkDelete("", "", s.begin(), 5)
			s.checkBatch(batchTo("a"), "2")
		},
		"a step has few keys": func(s *oneStore) {
			s.checkDelete("", "", s.commit(puts(many(10_000, 6)...)), 10_000, 5)
		},
		"and few bytes": func(s *oneStore) {
			s.checkDelete("x", "", s.commit(puts(many(300, mvcc.MaxKeyBytes)...)), 255, 45)
		},
		"the timestamp is in the past, and the span has keys": func(s *oneStore) {
			for _, r := range []*vipkvpb.DeleteRangeRequest{{}, {At: math.MaxUint64}, {Start: []byte("b"), End: []byte("a"), At: 1}} {
				if _, err := s.DeleteRange(s.ctx, r); !errors.As(err, new(*rpcerr.InvalidArgumentError)) {
					s.t.Errorf("%v: %v", r, err)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newOneStore(t)
				s.commit(puts("a", "b", "c", "d", "e"))
				story(s)
			})
		})
	}
}
