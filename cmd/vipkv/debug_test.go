package main

import (
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestDebug(t *testing.T) {
	session(t)("", "debug locks", exitOK, "no locks")
	a, s := &vipkvpb.Lockable{Name: []byte("a")}, &vipkvpb.Lockable{Name: []byte("s"), Stream: true}
	run := session(t, &vipkvpb.Lock{On: a, Primary: a, Transaction: 7, UntilMs: 1500},
		&vipkvpb.Lock{On: s, Primary: a, Transaction: 7, UntilMs: 1500})
	run("", "debug locks", exitOK, "stream s  7            1970-01-01T00:00:01.500Z  key a\n")
	run("", "debug locks --limit 1 --json", exitOK,
		`{"locks":[{"key":"a","primary_key":"a","transaction":7,"transaction_text":"7","until_ms":1500}],"more":true,"turns":[]}`)
	run("", "debug mvcc --hex 61", exitOK, "locked by transaction 7 until")
	run("", "debug mvcc b", exitNotFound, "key b")
	run("put b xyz\ndelete c", "txn -", exitOK, "ok")
	run("", "debug mvcc b", exitOK, "Z  put   47 ") // with the header and the request id
	run("", "debug mvcc b --before 1", exitNotFound, "key b")
	run("", "debug mvcc c --json", exitOK, `{"lock":null,"more":false,"versions":[{"bytes":10,"deleted":true`)
}
