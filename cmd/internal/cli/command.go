package cli

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/proto/input"
)

// RunGroup runs when a command that only has subcommands is called without a known one. It prints the help, or returns
// an error that names the unknown subcommand.
func RunGroup(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return c.Help()
	}
	hint := c.CommandPath() + " --help lists the commands"
	c.SuggestionsMinimumDistance = 2
	if s := c.SuggestionsFor(args[0]); len(s) > 0 {
		hint = "did you mean " + c.CommandPath() + " " + cmp.Or(input.Closest(args[0], s), s[0]) + "?"
	}
	return Usagef(hint, "%s: unknown command %q", c.CommandPath(), args[0])
}

// NewGroup makes a command that only has subcommands.
func NewGroup(use, short string, sub ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: cobra.ArbitraryArgs, RunE: RunGroup}
	c.AddCommand(sub...)
	return c
}

// ArgsBetween returns a validator that requires low to high arguments. A negative high means no upper limit.
func ArgsBetween(low, high int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) < low || (high >= 0 && len(args) > high) {
			return Usagef("usage: "+c.UseLine(), "%s: wrong number of arguments: %d", c.CommandPath(), len(args))
		}
		return nil
	}
}
