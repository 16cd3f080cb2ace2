package compat_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/importer"
)

// importGroup imports one message of a Telegram group into the tenant from addMembers.
func importGroup(t *testing.T, admin *client.Client, credential, name string, id, message int) {
	file := fmt.Sprintf(`{"name":%q,"type":"private_group","id":%d,"messages":[{"id":%d,"date_unixtime":"%d","from_id":"user1"}]}`,
		name, id, message, 900_000_000+message)
	_, err := importer.Run(t.Context(), importer.Config{Admin: admin, Tenant: roomsTenant, Batch: 1, Parallel: 1, Continue: true,
		Credentials: map[string]string{roomsTenant: credential}, SaveCredential: func(_, _ string) error { return nil }}, strings.NewReader(file))
	must(t, err)
}

func addCatalogue(t *testing.T, admin *client.Client, credential string) {
	importGroup(t, admin, credential, "group", 1, 1)
}

// checkCatalogue imports the group of addCatalogue after a renaming, and another one with its former name.
func checkCatalogue(t *testing.T, admin *client.Client, credential string) {
	importGroup(t, admin, credential, "group", 2, 2)
	importGroup(t, admin, credential, "renamed", 1, 3)
	heads, err := admin.WithCredential(credential).Heads(t.Context(), []string{"group", "group (2)"})
	if err != nil || heads[0].LastSeq != 2 || heads[1].LastSeq != 1 {
		t.Errorf("the imported groups have the heads %+v, %v", heads, err)
	}
}
