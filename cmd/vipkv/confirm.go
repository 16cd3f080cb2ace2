package main

import (
	"bufio"
	"context"
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/printable"
)

// ask prints a question to standard error, and returns the next line of standard input without surrounding space. The
// answer is empty if the input ends, or if the user presses Ctrl-C.
func (a *app) ask(ctx context.Context, question string) string {
	fmt.Fprint(a.err, printable.Text(question))
	answer := make(chan string, 1)
	go func() { // ends with the line or the process
		line, _ := bufio.NewReader(input.Limit(a.in, input.SmallFileBytesMax)).ReadString('\n') // a failed read confirms nothing
		answer <- strings.TrimSpace(line)
	}()
	select {
	case line := <-answer:
		return line
	case <-ctx.Done():
		fmt.Fprintln(a.err) // ends the line of the question
		return ""
	}
}

// confirm asks a question, and reports whether the answer is yes.
func (a *app) confirm(ctx context.Context, question string) bool {
	answer := strings.ToLower(a.ask(ctx, question+" [y/N] "))
	return answer == "y" || answer == "yes"
}
