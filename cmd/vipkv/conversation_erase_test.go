package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func TestReplayOfErasures(t *testing.T) {
	cluster, dir := clienttest.Start(t, 1), t.TempDir()
	tenant, list, stdin := cluster.Tenant("t"), filepath.Join(dir, "erased.csv"), ""
	credential := tenant
	want := func(code int, output, command string) {
		t.Helper()
		got, out, errs := vipkv(t, stdin, append(strings.Fields(command), "-e", cluster.Endpoints()[0], "--credential", credential)...)
		if got != code || !regexp.MustCompile(output).MatchString(out+errs) {
			t.Errorf("%s: exit %d: %s%s", command, got, out, errs)
		}
	}
	const erase, reminder = "conversation erase-user ", `replay your list .* --tenant `
	want(exitOK, ``, "conversation add room ada bob cy")
	for _, user := range []string{"ada", "bob", "cy"} {
		want(exitOK, ``, "conversation send room old --user "+user)
	}
	credential = cluster.AdminCredential()
	want(exitOK, reminder+"copy", "tenant clone t --as copy")
	want(exitOK, `"time":"20`, erase+"ada --tenant t --yes --json --log "+list)
	credential = tenant
	want(exitOther, `bob was not erased`, erase+"bob --yes --log "+dir)
	want(exitOK, `1 message`, erase+"bob --yes --log "+list)
	want(exitOK, ``, "conversation add room bob")
	want(exitOK, ``, "conversation send room new --user bob")
	want(exitUsage, `nobody was erased`, erase+"--replay "+list)
	want(exitOK, `replayed 2 users: erased 0 messages in 0 conversations\nkept the newer data of 1 user: bob\n`, erase+"--yes --replay "+list)
	want(exitOK, `bob +new\n`, "conversation history room --user cy")

	want(exitUsage, `either a user or --replay`, erase+"--yes")
	want(exitUsage, `either a user or --replay`, erase+"cy --yes --replay "+list)
	stdin = "cy,2001-12-27T09:29:34Z\ncy,now\n"
	want(exitUsage, `nobody was erased: -: line 2`, erase+"--yes --replay -")
	stdin = "cy,2999-01-01T00:00Z\nbob,2001-12-27T09:29:34Z\n"
	want(exitUsage, `replayed 1 of 2 users: line 1, user "cy".*in the future`, erase+"--yes --replay -")
	want(exitOK, `cy +old\n`, "conversation history room --user cy")

	credential = cluster.AdminCredential()
	want(exitOK, `"records":2,"spared":\[\],"users":2`, erase+"--tenant copy --yes --json --replay "+list)
	want(exitOK, `bulk +EraseTenantUserBefore +OK +copy`, "audit list --tenant copy --outcome ok")
	want(exitOK, `^TIME.*\n.*EraseUserBefore +InvalidArgument.*\n$`, "audit list --outcome INVALID_ARGUMENT")
	want(exitOK, `no record matches`, "audit list --until -1h")
	want(exitUsage, `is not one of`, "audit list --outcome fine")
}
