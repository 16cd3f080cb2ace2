package main

import (
	"cmp"
	"encoding/hex"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func turnRows(turns []*vipkvpb.HeldTurn) [][]string {
	rows := [][]string{{"TURN", "CLIENT", "FIRST KEY", "HELD", "BLOCKED WRITES"}}
	for _, t := range turns {
		held := time.Duration(t.HeldMs) * time.Millisecond
		rows = append(rows, []string{hex.EncodeToString(t.Owner), cmp.Or(t.Client, "-"), quote(t.FirstKey), held.String(), u64(t.BlockedWrites)})
	}
	return rows
}

func turnsJSON(turns []*vipkvpb.HeldTurn) []object {
	list := []object{}
	for _, t := range turns {
		o := object{"owner": hex.EncodeToString(t.Owner), "client": t.Client, "held_ms": t.HeldMs, "blocked_writes": t.BlockedWrites}
		list = append(list, o.bytes("first_key", t.FirstKey))
	}
	return list
}
