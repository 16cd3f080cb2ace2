package cli

import (
	"bufio"
	"context"
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/printable"
)

// Ask prints a question to standard error, and returns the next line of standard input without surrounding space. The
// answer is empty if the input ends, or if the user presses Ctrl-C.
func (a *App) Ask(ctx context.Context, question string) string {
	fmt.Fprint(a.Err, printable.Text(question))
	answer := make(chan string, 1)
	go func() { // ends with the line or the process
		line, _ := bufio.NewReader(input.Limit(a.In, input.SmallFileBytesMax)).ReadString('\n') // a failed read confirms nothing
		answer <- strings.TrimSpace(line)
	}()
	select {
	case line := <-answer:
		return line
	case <-ctx.Done():
		fmt.Fprintln(a.Err) // ends the line of the question
		return ""
	}
}

// Confirm asks a question, and reports whether the answer is yes.
func (a *App) Confirm(ctx context.Context, question string) bool {
	answer := strings.ToLower(a.Ask(ctx, question+" [y/N] "))
	return answer == "y" || answer == "yes"
}
