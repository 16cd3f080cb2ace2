package main

import (
	"bufio"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func TestInboxIsFollowed(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t")}
	args := func(command string) []string { return append(strings.Fields("conversation "+command), base...) }
	do := func(want int, command string) {
		t.Helper()
		if code, _, errs := vipkv(t, "", args(command)...); code != want {
			t.Fatalf("%s: exit %d: %s", command, code, errs)
		}
	}
	do(exitOK, "add room ada bob")
	do(exitUsage, "inbox --user ada --follow --sync")
	do(exitUsage, "inbox --follow")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	printed, out := io.Pipe()
	exit := make(chan int, 1)
	go func() {
		exit <- run(ctx, &app{out: out, err: out, env: func(string) string { return "" }}, args("inbox --user ada --follow"))
		_ = out.Close() // never fails
	}()
	lines := bufio.NewScanner(printed)
	for _, step := range [][]string{
		{"", "conversation room 1 unread", "following the inbox; Ctrl-C ends it"},
		{"send room helo --user bob", "append room 2 <bob> helo"},
		{"edit room 2 hello --user bob", "replace room 2 <bob> hello"},
		{"read room --user ada", "update room 0 unread"},
		{"add new ada --message hi", "conversation new 1 unread", "append new 1 hi"},
		{"remove room ada", "left room"},
	} {
		if step[0] != "" {
			do(exitOK, step[0])
		}
		for _, want := range step[1:] {
			if lines.Scan(); lines.Text() != want {
				t.Fatalf("after %q: got %q, want %q", step[0], lines.Text(), want)
			}
		}
	}
	if cancel(); lines.Scan() || <-exit != exitOK {
		t.Errorf("at the end: %q", lines.Text())
	}
}
