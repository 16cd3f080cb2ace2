package data

import (
	"errors"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const annotateHelp = `Sets an annotation: a small encrypted value that changes no unread count. With "-", the value
is read from standard input. --delete or an empty value deletes it.

Each member has one annotation of up to 256 bytes on each message, such as a reaction. With a
tenant's credential and no --user, the command sets the application's annotation, of up to 4 KiB.
SEQ may then be 0, for the conversation itself.

"vipkv conversation history", "vipkv conversation inbox" and "vipkv watch" print annotations
with --annotations.`

func newAnnotate(a *cli.App) *cobra.Command {
	var user string
	var remove bool
	var ifVersion uint64
	var o client.AnnotateOptions
	c := &cobra.Command{
		Use: "annotate NAME SEQ VALUE|-|--delete [--user USER]", Short: "Set a reaction, a title or another annotation", Long: annotateHelp,
		Args: cli.ArgsBetween(2, 3), SuggestFor: []string{"react", "title"},
		Example: "  vipkv conversation annotate room/1 2 :+1: --user bob\n" +
			"  vipkv conversation annotate room/1 2 --delete --user bob\n" +
			"  vipkv conversation annotate room/1 0 '{\"title\":\"Lunch\"}'",
		RunE: func(c *cobra.Command, args []string) error {
			seq, err := strconv.ParseUint(args[1], 10, 64)
			switch {
			case err != nil:
				return cli.Usagef("vipkv conversation history shows the numbers", "SEQ must be a message's number, or 0 for the conversation, not %q", args[1])
			case remove == (len(args) == 3):
				return cli.Usagef("", "give either a VALUE or --delete")
			case seq == 0 && user != "":
				return cli.Usagef("leave out --user", "only the application annotates the conversation itself")
			case c.Flags().Changed("user"):
				if err := cli.CheckUsers(user); err != nil {
					return err
				}
			}
			var value []byte
			if !remove {
				if value, err = textArgument(a, args, 2); err != nil {
					return err
				}
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if c.Flags().Changed("if-version") {
				o.IfVersion = &ifVersion
			}
			done, err := cli.InEpoch(c, cl, args).Annotate(c.Context(), args[0], user, seq, value, o)
			if len(value) == 0 && user != "" {
				err = withHint[*rpcerr.NotMemberError](err, "with a tenant's credential, --imported deletes the annotation of a removed member")
			}
			if err != nil {
				return conversationError(args[0], cli.WriteError(annotateError(err), o.IfVersion != nil))
			}
			target, action := "message "+cli.U64(seq), "set"
			if seq == 0 {
				target = "the conversation"
			}
			if len(value) == 0 {
				action = "deleted"
			}
			return a.Result(cli.Object{"seq": seq, "version": done.Version, "deleted": len(value) == 0}.WithText("version"),
				"ok, the annotation on %s is %s\n", target, action)
		},
	}
	f := c.Flags()
	f.StringVarP(&user, "user", "u", "", "the member to act for (default: the user of the token in --credential, or else the application)")
	f.BoolVar(&remove, "delete", false, "delete the annotation")
	f.BoolVar(&o.Imported, "imported", false, "the user need not be a member, as for deleting a removed member's reaction")
	f.Uint64Var(&ifVersion, "if-version", 0, "only if the annotation has this version; 0: only if it does not exist")
	return c
}

// annotateError words the error of an Annotate for the command line.
func annotateError(err error) error {
	_, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err)
	failed, ok := errors.AsType[*rpcerr.ConditionFailedError](err)
	if !ok || ambiguous {
		return withHint[*rpcerr.BelowFloorError](err, hiddenHint)
	}
	state := "has the version " + cli.U64(failed.ActualVersion)
	if failed.ActualVersion == 0 {
		state = "does not exist"
	}
	return cli.Failf(cli.ExitConflict, "vipkv conversation history --annotations --json shows its version_text", "the annotation %s", state)
}

// annotationJSON returns nil for the zero value. The application's annotation has no field "user".
func annotationJSON(v client.Annotation) cli.Object {
	if v.Version == 0 {
		return nil
	}
	o := cli.Object{"version": v.Version}.WithText("version").Bytes("value", v.Value)
	if v.User != "" {
		o["user"] = v.User
	}
	return o
}

func annotationsJSON(annotations []client.Annotation) []cli.Object {
	list := make([]cli.Object, len(annotations))
	for i, v := range annotations {
		list[i] = annotationJSON(v)
	}
	return list
}

// annotationRow is a row in the table of a history.
func annotationRow(v client.Annotation) []string {
	return []string{cli.U64(v.Seq), "(annotation)", senderText(client.Record{Sender: v.User}), cli.Quote(v.Value)}
}

// ownedText puts a user, if there is one, before a text.
func ownedText(user, text string) string {
	if user == "" {
		return text
	}
	return "<" + cli.Quote([]byte(user)) + "> " + text
}

// describeAnnotationChange adds the fields of a ChangeAnnotation to o, and returns them as text.
func describeAnnotationChange(o cli.Object, c client.Change) string {
	v, text := c.Annotation, cli.Quote(c.Annotation.Value)
	o.Bytes("value", v.Value)
	if o["seq"], o["deleted"], o["truncated"] = v.Seq, c.Deleted, c.Truncated; v.User != "" {
		o["user"] = v.User
	}
	if c.Deleted {
		text = "(deleted)"
	} else if c.Truncated {
		text = "(truncated)"
	}
	return cli.U64(v.Seq) + " " + ownedText(v.User, text)
}
