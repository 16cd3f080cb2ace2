package node_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

// A file system's metadata layer scans the blocks of each file that it removes.
func TestTransactionRemovesADirectoryOf2500Files(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: 2,500 scans")
	}
	c := newCluster(t, 1)
	acme, ctx := c.tenant("acme"), t.Context()
	var files client.Transaction
	for i := range 2500 {
		files.Mutations = append(files.Mutations, client.Mutation{Key: fmt.Appendf(nil, "entry/%04d", i)},
			client.Mutation{Key: fmt.Appendf(nil, "block/%04d/0", i)})
	}
	if _, err := acme.Commit(ctx, files); err != nil {
		t.Fatal(err)
	}
	c.splitAt("acme", "block/1000")
	_, err := acme.Txn(ctx, func(tx *client.Tx) error {
		for entry, err := range tx.Scan(ctx, []byte("entry/"), client.PrefixEnd([]byte("entry/"))) {
			if err != nil {
				return err
			}
			tx.Delete(entry.Key)
			blocks := fmt.Appendf(nil, "block/%s/", entry.Key[len("entry/"):])
			if err := tx.DeleteRange(ctx, blocks, client.PrefixEnd(blocks)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for item, err := range acme.Scan(ctx, client.ScanOptions{}) {
		t.Fatalf("%s is left: %v", item.Key, err)
	}
}
