package main

import (
	"bufio"
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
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
	do(cli.ExitOK, "add room ada bob")
	do(cli.ExitUsage, "inbox --user ada --follow --sync")
	do(cli.ExitUsage, "inbox --follow")

	// follow runs a command. Each step is another command, if any, and the lines that the first one then prints.
	follow := func(command string, steps [][]string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		printed, out := io.Pipe()
		exit := make(chan int, 1)
		go func() {
			exit <- run(ctx, &cli.App{Out: out, Err: out, Env: func(string) string { return "" }}, args(command))
			_ = out.Close() // never fails
		}()
		lines := bufio.NewScanner(printed)
		for _, step := range steps {
			if step[0] != "" {
				do(cli.ExitOK, step[0])
			}
			for _, want := range step[1:] {
				if lines.Scan(); lines.Text() != want {
					t.Fatalf("after %q: got %q, want %q", step[0], lines.Text(), want)
				}
			}
		}
		if cancel(); lines.Scan() || <-exit != cli.ExitOK {
			t.Errorf("at the end: %q", lines.Text())
		}
	}
	follow("inbox --user ada --follow", [][]string{
		{"", "conversation room 1 unread", "following the inbox; Ctrl-C ends it"},
		{"send room helo --user bob", "append room 2 <bob> helo"},
		{"edit room 2 hello --user bob", "replace room 2 <bob> hello"},
		{"read room --user ada", "update room 0 unread"},
		{"add new ada --message hi", "conversation new 1 unread", "append new 1 hi"},
		{"remove room ada", "left room"},
	})

	do(cli.ExitOK, "add new bob --history")
	_, listed, _ := vipkv(t, "", args("inbox --user ada --sync")...)
	_, token, _ := strings.Cut(listed, "\ntoken ")
	do(cli.ExitOK, "send new missed --user bob")
	do(cli.ExitUsage, "inbox --user ada --follow --since ?")
	follow("inbox --user ada --follow --since="+token, [][]string{
		{"", "append new 2 <bob> missed", "following the inbox; Ctrl-C ends it"},
		{"send new live --user bob", "append new 3 <bob> live"},
	})

	do(cli.ExitOK, "annotate new 1 yes --user bob")
	follow("inbox --user ada --follow --annotations --since="+token, [][]string{
		{"", "append new 2 <bob> missed", "append new 3 <bob> live", "annotations new 1 <bob> yes", "following the inbox; Ctrl-C ends it"},
		{"annotate new 0 Lunch", "update new 3 unread, annotation Lunch"},
		{"annotate new 1 --delete --user bob", "annotation new 1 <bob> (deleted)"},
	})
}
