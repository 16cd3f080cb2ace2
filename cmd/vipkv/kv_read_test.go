package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestReadFlags(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t"), "kv"}
	for _, command := range []string{"put k v", "get k", "get k --stale 2s", "scan --at 9 --min-at 7"} {
		if code, _, errs := vipkv(t, "", slices.Concat(base, strings.Fields(command))...); code != cli.ExitOK {
			t.Fatalf("%s: %s", command, errs)
		}
	}
	gets, scan := cluster.Calls("Get"), cluster.Calls("Scan")[0].Request.(*vipkvpb.ScanRequest)
	plain, stale := gets[0].Request.(*vipkvpb.GetRequest), gets[1].Request.(*vipkvpb.GetRequest)
	if plain.Follower != nil || stale.Follower.GetMaxStalenessMs() != 2000 || scan.At != 9 || scan.Follower.GetMinAt() != 7 {
		t.Errorf("sent %v, %v and %v", plain, stale, scan)
	}
}

func TestScanDoesNotEndWithALoneHeading(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t")}
	put := slices.Concat(base, []string{"txn"})
	for i := range 1000 {
		put = append(put, fmt.Sprintf("put k%d v", i))
	}
	if code, _, errs := vipkv(t, "", put...); code != cli.ExitOK {
		t.Fatal(errs)
	}
	_, out, errs := vipkv(t, "", append(base, "kv", "scan", "--limit", "1000")...)
	if n := strings.Count(out, "\n"); n != 1001 {
		t.Errorf("%d lines for 1000 keys; %s", n, errs)
	}
}
