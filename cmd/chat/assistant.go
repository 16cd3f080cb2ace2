package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	assistantName = "assistant"
	answerTimeout = 2 * time.Minute
)

// assistant answers the messages that contain @assistant.
type assistant struct {
	rooms
	command string
	log     *slog.Logger
}

// run answers until ctx ends. Consume commits an answer together with the assistant's position. So each question gets
// one answer, even if the assistant is killed, or runs in several servers. The command may run more than once.
func (a assistant) run(ctx context.Context) error {
	options := client.ConsumeOptions{Cursor: []byte(assistantName), Limit: 1,
		Warn: func(err error) { a.log.Warn("the assistant may miss questions", "error", err) }}
	for {
		err := a.c.Consume(ctx, client.StreamPrefix(roomPrefix), options, func(tx *client.Tx, changes []client.Change) error {
			for _, change := range changes {
				m := postedOf(change.Stream, change.Record)
				if change.Kind != client.ChangeAppend || m.User == assistantName || !strings.Contains(m.Text, "@"+assistantName) {
					continue
				}
				conversation, err := a.history(ctx, m.Room, m.Seq+1)
				if err != nil {
					return err
				}
				tx.Append(change.Stream, client.Record{Body: message{assistantName, a.answer(ctx, conversation)}.encode()})
			}
			return ctx.Err()
		})
		if _, gap := errors.AsType[*rpcerr.GapError](err); !gap {
			return err
		}
		a.log.Warn("the assistant has lost its place; it skips the questions since then", "error", err)
		if _, err := a.c.Delete(ctx, options.Cursor, client.DeleteOptions{}); err != nil {
			return err
		}
	}
}

// answer runs the command. Users' text goes only to its standard input, never into a command line.
func (a assistant) answer(ctx context.Context, conversation []posted) string {
	var in bytes.Buffer
	for _, m := range conversation {
		fmt.Fprintf(&in, "%s: %s\n", m.User, strings.ReplaceAll(m.Text, "\n", "\n  "))
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	var out prefixWriter
	cmd := exec.CommandContext(ctx, "sh", "-c", a.command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &in, &out, os.Stderr, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that a timeout also ends the shell's children
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	err := cmd.Run()
	text := strings.TrimSpace(strings.ToValidUTF8(string(out), ""))
	if err == nil && text == "" {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		a.log.Warn("the assistant's command gave no answer", "error", err)
		return "Sorry, I could not answer that. The server's log says why."
	}
	return text
}

// prefixWriter keeps the first textBytesMax bytes that are written to it.
type prefixWriter []byte

func (w *prefixWriter) Write(b []byte) (int, error) {
	*w = append(*w, b[:min(len(b), textBytesMax-len(*w))]...)
	return len(b), nil
}
