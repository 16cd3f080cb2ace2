package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

var commandsPage = flag.String("commands-page", "", "write the manual's page of commands to this file")

// TestCommandReference builds the manual's page of commands from their help. `make reference` saves it.
func TestCommandReference(t *testing.T) {
	root := newRoot(&cli.App{Env: func(string) string { return "" }})
	var page strings.Builder
	page.WriteString("# Commands\n\n<!-- Written by make reference from the help texts. Do not edit. -->\n\n" +
		"This page has the help of every `vipkv` command. [Conventions](cli.md) describes values, JSON output and exit codes.\n\n")
	var commands []*cobra.Command
	for _, group := range append(root.Groups(), &cobra.Group{Title: "Other:"}) {
		var links []string
		for _, c := range root.Commands() {
			if c.GroupID == group.ID && (c.IsAvailableCommand() || group.ID != "") { // also the rare ones that --help leaves out
				commands, links = append(commands, c), append(links, commandLink(c))
			}
		}
		fmt.Fprintf(&page, "- %s %s\n", group.Title, strings.Join(links, ", "))
	}
	fmt.Fprintf(&page, "\n## Global flags\n\n```\n%s```\n", root.PersistentFlags().FlagUsages())
	for _, c := range commands {
		writeCommand(t, &page, c, "##")
	}
	for _, want := range []string{"\n### vipkv kv put\n", "--if-absent", "--credential"} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if *commandsPage != "" {
		if err := os.WriteFile(*commandsPage, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func commandLink(c *cobra.Command) string {
	return fmt.Sprintf("[%s](#%s)", c.Name(), strings.ReplaceAll(c.CommandPath(), " ", "-"))
}

// writeCommand writes the section of a command, and those of its subcommands.
func writeCommand(t *testing.T, page *strings.Builder, c *cobra.Command, heading string) {
	if c.Short == "" {
		t.Errorf("%s has no description", c.CommandPath())
	}
	fmt.Fprintf(page, "\n%s %s\n\n%s.\n", heading, c.CommandPath(), c.Short)
	subcommands := slices.DeleteFunc(slices.Clone(c.Commands()), func(sub *cobra.Command) bool { return !sub.IsAvailableCommand() })
	var links []string
	for _, sub := range subcommands {
		links = append(links, commandLink(sub))
	}
	if len(links) > 0 {
		fmt.Fprintf(page, "\nSubcommands: %s.\n", strings.Join(links, ", "))
	}
	parts := []string{c.Long, c.LocalFlags().FlagUsages()}
	if c.Example != "" {
		parts = append(parts, "Examples:\n"+c.Example)
	}
	if len(links) == 0 || cmp.Or(parts...) != "" {
		fmt.Fprintf(page, "\n```\n%s\n", strings.TrimSuffix(c.UseLine(), " [flags]"))
		for _, part := range parts {
			if part != "" {
				fmt.Fprintf(page, "\n%s\n", strings.TrimRight(part, "\n"))
			}
		}
		page.WriteString("```\n")
	}
	for _, sub := range subcommands {
		writeCommand(t, page, sub, "###")
	}
}
