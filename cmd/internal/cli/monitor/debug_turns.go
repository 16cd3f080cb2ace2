package monitor

import (
	"cmp"
	"encoding/hex"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func turnRows(turns []*vipkvpb.HeldTurn) [][]string {
	rows := [][]string{{"TURN", "CLIENT", "FIRST KEY", "HELD", "BLOCKED WRITES"}}
	for _, t := range turns {
		held := time.Duration(t.HeldMs) * time.Millisecond
		rows = append(rows, []string{hex.EncodeToString(t.Owner), cmp.Or(t.Client, "-"), cli.Quote(t.FirstKey), held.String(), cli.U64(t.BlockedWrites)})
	}
	return rows
}

func turnsJSON(turns []*vipkvpb.HeldTurn) []cli.Object {
	list := []cli.Object{}
	for _, t := range turns {
		o := cli.Object{"owner": hex.EncodeToString(t.Owner), "client": t.Client, "held_ms": t.HeldMs, "blocked_writes": t.BlockedWrites}
		list = append(list, o.Bytes("first_key", t.FirstKey))
	}
	return list
}
