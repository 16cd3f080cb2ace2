package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	assistantName = "assistant"
	answerTimeout = 2 * time.Minute

	// notConnected is the answer of an assistant that has no command.
	notConnected = "No model is connected to me yet. Stop the chat, and start it again with a command that reads the conversation " +
		"and prints an answer:\n\nmake chat ASSISTANT='ollama run llama3.2'\n\nWithout make, give the command to the flag -assistant."
)

// assistant answers the messages that contain @assistant.
type assistant struct {
	rooms
	command string // may be empty
	log     *slog.Logger
}

// run answers in all kinds of rooms until ctx ends.
func (a assistant) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	cursors := map[string]string{publicPrefix: "assistant", privatePrefix: "assistant/private", directPrefix: "assistant/direct"}
	for prefix, cursor := range cursors {
		g.Go(func() error { return a.consume(ctx, prefix, []byte(cursor)) })
	}
	return g.Wait()
}

// consume answers in the rooms with a prefix. Consume commits an answer together with the assistant's position. So each
// question gets one answer, even if the assistant is killed, or runs in several servers. The command may run more than
// once.
func (a assistant) consume(ctx context.Context, prefix string, cursor []byte) error {
	options := client.ConsumeOptions{Cursor: cursor, Limit: 1,
		Warn: func(err error) { a.log.Warn("the assistant may miss questions", "error", err) },
		// A room may refuse the answer, for example because it is full. That must not stop the answers in other rooms.
		OnFailure: &client.FailurePolicy{Attempts: 3, Skip: true,
			Report: func(err *client.BatchError) { a.log.Warn("the assistant could not answer", "error", err) }}}
	for {
		err := a.c.Consume(ctx, client.StreamPrefix(prefix), options, func(tx *client.Tx, changes []client.Change) error {
			for _, change := range changes {
				if err := a.react(ctx, tx, change); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
		if !is[*rpcerr.GapError](err) {
			return err
		}
		a.log.Warn("the assistant has lost its place; it skips the questions since then", "error", err)
		if _, err := a.c.Delete(ctx, cursor, client.DeleteOptions{}); err != nil {
			return err
		}
	}
}

// react adds the answer to tx if a change is a question. It reads the room as the user who asks, so the command gets
// no message that is hidden from that user.
func (a assistant) react(ctx context.Context, tx *client.Tx, change client.Change) error {
	m := messageOf(change.Record)
	if change.Kind != client.ChangeAppend || m.Notice || m.User == assistantName || len(mentionsIn(m.Text, assistantName)) == 0 {
		return nil
	}
	if err := a.adoptAuthor(ctx, change.Stream, change.Record); err != nil {
		return err
	}
	var conversation []message
	var err error
	if isReply(change.Record) {
		conversation, err = a.thread(ctx, m.User, change.Stream, m.Root, m.Seq+1)
	} else {
		conversation, err = a.history(ctx, m.User, change.Stream, m.Seq+1)
	}
	if is[*rpcerr.NotMemberError](err) { // the user has left since
		return nil
	} else if err != nil {
		return err
	}
	answer := body{User: assistantName, Text: a.answer(ctx, conversation)}.record()
	if !isReply(change.Record) {
		tx.Append(change.Stream, answer)
		return nil
	}
	// Only a member's message can have labels, so the assistant joins in the same transaction.
	answer.Labels, answer.Quiet = []string{client.ThreadLabel(m.Root)}, true
	tx.SetMembers(change.Stream, client.MemberChanges{Set: []client.Member{{User: assistantName}}})
	tx.Send(change.Stream, assistantName, answer, client.SendOptions{Notify: &client.Notify{Followers: []string{m.User}}})
	return nil
}

// answer runs the command. Users' text goes only to its standard input, never into a command line.
func (a assistant) answer(ctx context.Context, conversation []message) string {
	if a.command == "" {
		return notConnected
	}
	var in bytes.Buffer
	for _, m := range conversation {
		if !m.Notice && !m.Recalled {
			fmt.Fprintf(&in, "%s: %s\n", m.User, strings.ReplaceAll(m.Text, "\n", "\n  "))
		}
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
