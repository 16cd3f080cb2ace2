package main

import (
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestDebug(t *testing.T) {
	session(t)("", "debug locks", cli.ExitOK, "no locks")
	a, s := &vipkvpb.Lockable{Name: []byte("a")}, &vipkvpb.Lockable{Name: []byte("s"), Stream: true}
	run := session(t, &vipkvpb.Lock{On: a, Primary: a, Transaction: 7, UntilMs: 1500},
		&vipkvpb.Lock{On: s, Primary: a, Transaction: 7, UntilMs: 1500})
	run("", "debug locks", cli.ExitOK, "stream s  7            1970-01-01T00:00:01.500Z  key a\n")
	run("", "debug locks --limit 1 --json", cli.ExitOK,
		`{"locks":[{"key":"a","primary_key":"a","transaction":7,"transaction_text":"7","until_ms":1500}],"more":true,"turns":[]}`)
	run("", "debug mvcc --hex 61", cli.ExitOK, "locked by transaction 7 until")
	run("", "debug mvcc b", cli.ExitNotFound, "key b")
	run("put b xyz\ndelete c", "txn -", cli.ExitOK, "ok")
	run("", "debug mvcc b", cli.ExitOK, "Z  put   47 ") // with the header and the request id
	run("", "debug mvcc b --before 1", cli.ExitNotFound, "key b")
	run("", "debug mvcc c --json", cli.ExitOK, `{"lock":null,"more":false,"versions":[{"bytes":10,"deleted":true`)
}
