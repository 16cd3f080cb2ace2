// Package data has the commands that read and write a tenant's data: kv, stream, conversation, txn, watch and consumer.
package data

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// Commands returns the commands that read and write data.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{newKV(a), newStream(a), newConversation(a), newTxn(a), newWatch(a), newConsumer(a)}
}
