package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

func TestStatusProbesWhenCredentialsCannotBeChecked(t *testing.T) {
	c := clienttest.Start(t, 2)
	c.StopNode(1)
	c.Before(func(context.Context, clienttest.Call) error {
		return rpcerr.Throttled("credentials cannot be checked now", time.Hour)
	})
	code, out, errs := vipkv(t, "", "-e", strings.Join(c.Endpoints(), ","), "--credential", c.AdminCredential(),
		"--timeout", "1m", "status")
	if code != cli.ExitProblems || !strings.Contains(out, c.Endpoints()[1]+" does not answer: dial tcp") {
		t.Errorf("exit %d:\n%s%s", code, out, errs)
	}
}
