package data

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// consumerFlags are the flags of all commands of `vipkv consumer`.
type consumerFlags struct {
	tenant string
	enc    cli.Codec
}

func newConsumer(a *cli.App) *cobra.Command {
	var f consumerFlags
	c := cli.NewGroup("consumer", "Show and delete durable consumers",
		newConsumerList(a, &f), newConsumerShow(a, &f), newConsumerDelete(a, &f))
	c.Long = "A durable consumer is a watch that keeps its position in a key, its cursor: `vipkv watch --cursor`,\n" +
		"or Consume in the Go SDK. These commands take a tenant's credential, or an administrator's with --tenant."
	for _, sub := range c.Commands() {
		sub.Flags().StringVar(&f.tenant, "tenant", "", "as an administrator: the tenant of the consumers")
		if sub.Name() != "list" {
			sub.Flags().BoolVar(&f.enc.Hex, "hex", false, "CURSOR is hexadecimal")
		}
		sub.PreRunE = func(c *cobra.Command, _ []string) error {
			if c.Flags().Changed("tenant") && f.tenant == "" {
				return cli.Usagef("", "--tenant must not be empty")
			}
			return nil
		}
	}
	return c
}

func (f *consumerFlags) list(ctx context.Context, cl *client.Client) ([]*vipkvpb.Consumer, error) {
	if f.tenant != "" {
		list, err := cl.Admin().TenantConsumers(ctx, f.tenant)
		return list, explainConsumerError(err)
	}
	list, err := cl.Consumers(ctx)
	return list, explainConsumerError(err)
}

// explainConsumerError adds a hint to the errors that the commands of `vipkv consumer` have in common.
func explainConsumerError(err error) error {
	switch _, typed := errors.AsType[rpcerr.Error](err); {
	case status.Code(err) == codes.Unimplemented:
		return cli.Failf(cli.ExitOther, "upgrade the cluster; see vipkv upgrade --help", "the cluster runs a release that does not register consumers")
	case status.Code(err) == codes.PermissionDenied && !typed:
		return cli.Failf(cli.ExitDenied, "use a tenant's credential without --tenant, or an administrator's with --tenant NAME", "%w", err)
	}
	return err
}

// find returns the consumer whose cursor an argument names.
func (f *consumerFlags) find(ctx context.Context, cl *client.Client, arg string) (*vipkvpb.Consumer, error) {
	cursor, err := f.enc.Decode("cursor", arg)
	if err != nil {
		return nil, err
	}
	list, err := f.list(ctx, cl)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list, func(c *vipkvpb.Consumer) bool { return bytes.Equal(c.Cursor, cursor) })
	if i < 0 {
		return nil, noConsumer(cursor)
	}
	return list[i], nil
}

func noConsumer(cursor []byte) error {
	return cli.Failf(cli.ExitNotFound, "vipkv consumer list shows the consumers; vipkv kv del deletes the cursor of one that is not registered",
		"no consumer has the cursor %s", cli.Quote(cursor))
}

func newConsumerList(a *cli.App, f *consumerFlags) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the consumers with their lag", Args: cli.ArgsBetween(0, 0),
		Long: "Lists the tenant's consumers, running or not. LAG is the age of a consumer's saved position. An idle\n" +
			"consumer saves it once a minute. STATE is one of:\n\n" +
			"  active   its changes are kept\n" +
			"  expired  its lag has exceeded its hold\n" +
			"  yielded  its hold has ended early, because the tenant has reached its storage quota\n" +
			"  lost     its cursor is not a position in this data, as after a restore",
		Example: "  vipkv consumer list\n  vipkv consumer list --tenant acme --json",
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			list, err := f.list(c.Context(), cl)
			if err != nil {
				return err
			}
			rows, objects := [][]string{{"CURSOR", "TARGET", "STATE", "LAG", "HOLD"}}, []cli.Object{}
			for _, each := range list {
				objects = append(objects, consumerObject(each))
				rows = append(rows, []string{cli.Quote(each.Cursor), targetText(each), consumerState(each), lagText(each), holdText(each)})
			}
			return a.ResultTable(cli.Object{"consumers": objects}, rows)
		}),
	}
}

func newConsumerShow(a *cli.App, f *consumerFlags) *cobra.Command {
	return &cobra.Command{
		Use: "show CURSOR", Short: "Show a consumer's position, lag and hold", Args: cli.ArgsBetween(1, 1),
		Example: "  vipkv consumer show cursors/hook",
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			found, err := f.find(c.Context(), cl, args[0])
			if err != nil {
				return err
			}
			rows := [][]string{{"cursor", cli.Quote(found.Cursor)}, {"target", targetText(found)},
				{"state", consumerState(found) + ": " + explainConsumerState(found)}, {"lag", lagText(found)}}
			if found.Records {
				rows = append(rows, []string{"pending records", cli.U64(found.PendingRecords)})
			} else {
				rows = append(rows, []string{"position", positionText(found)}, []string{"hold", holdText(found)})
			}
			if end := holdEndMs(found); end != 0 {
				rows = append(rows, []string{"held until", cli.TimeText(end)})
			}
			return a.ResultTable(consumerObject(found), append(rows, []string{"saved", cli.TimeText(found.SavedMs)}))
		}),
	}
}

func newConsumerDelete(a *cli.App, f *consumerFlags) *cobra.Command {
	return &cobra.Command{
		Use: "delete CURSOR", Short: "Delete a consumer, and end its hold", Args: cli.ArgsBetween(1, 1),
		Long: "Deletes a consumer's cursor. Its hold ends within a minute or two. Stop the consumer first: one that\n" +
			"runs begins anew.\n\n" +
			"With --tenant, an administrator ends the hold and takes the consumer off the list. The cursor is\n" +
			"the tenant's data and stays, so a consumer that runs or starts registers again.",
		Example: "  vipkv consumer delete cursors/hook\n  vipkv consumer delete cursors/hook --tenant acme",
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if f.tenant != "" {
				return releaseConsumer(c.Context(), a, cl, f, args[0])
			}
			found, err := f.find(c.Context(), cl, args[0])
			if err != nil {
				return err
			}
			if _, err := cl.Delete(c.Context(), found.Cursor, client.DeleteOptions{}); err != nil {
				return err
			}
			return a.Result(cli.Object{"cursor_deleted": true}.Bytes("cursor", found.Cursor), "deleted the consumer %s\n", cli.Quote(found.Cursor))
		}),
	}
}

func releaseConsumer(ctx context.Context, a *cli.App, cl *client.Client, f *consumerFlags, arg string) error {
	cursor, err := f.enc.Decode("cursor", arg)
	if err != nil {
		return err
	}
	found, err := cl.Admin().ReleaseConsumer(ctx, f.tenant, cursor)
	if err != nil {
		return explainConsumerError(err)
	}
	if !found {
		return noConsumer(cursor)
	}
	return a.Result(cli.Object{"cursor_deleted": false}.Bytes("cursor", cursor),
		"ended the hold of the consumer %s; its cursor stays\n", cli.Quote(cursor))
}

func consumerObject(c *vipkvpb.Consumer) cli.Object {
	o := cli.Object{"state": consumerState(c), "lag_ms": c.LagMs, "position_ms": c.PositionMs, "saved_ms": c.SavedMs,
		"hold_ms": c.HoldMs, "loading": c.Loading, "records": c.Records}.Bytes("cursor", c.Cursor)
	if end := holdEndMs(c); end != 0 {
		o["held_until_ms"] = end
	}
	if c.Records {
		o["pending_records"] = c.PendingRecords
	}
	switch k := c.Target.GetKind().(type) {
	case *vipkvpb.WatchTarget_Keys:
		o["target"] = cli.Object{}.Bytes("start", k.Keys.GetStart()).Bytes("end", k.Keys.GetEnd())
	case *vipkvpb.WatchTarget_KeyPrefix:
		o["target"] = cli.Object{}.Bytes("key_prefix", k.KeyPrefix)
	case *vipkvpb.WatchTarget_Stream:
		o["target"] = cli.Object{}.Bytes("stream", k.Stream)
	case *vipkvpb.WatchTarget_StreamPrefix:
		o["target"] = cli.Object{}.Bytes("stream_prefix", k.StreamPrefix)
	}
	return o
}

func consumerState(c *vipkvpb.Consumer) string {
	return strings.ToLower(strings.TrimPrefix(c.State.String(), "CONSUMER_STATE_"))
}

func explainConsumerState(c *vipkvpb.Consumer) string {
	const remedy = "; start it with --resync, or delete it"
	switch c.State {
	case vipkvpb.ConsumerState_CONSUMER_STATE_EXPIRED:
		return "its lag has exceeded its hold, so its changes may be gone" + remedy
	case vipkvpb.ConsumerState_CONSUMER_STATE_YIELDED:
		return "its changes had filled the tenant's storage quota, and may be gone" + remedy
	case vipkvpb.ConsumerState_CONSUMER_STATE_LOST:
		return "its cursor is not a position in this data, as after a restore" + remedy
	}
	if c.Records {
		return "it can continue for as long as the stream keeps its records"
	}
	return "its changes are kept"
}

// holdEndMs returns when the hold ends if the consumer does not advance, or 0 if it has none.
func holdEndMs(c *vipkvpb.Consumer) int64 {
	if c.Records || c.State != vipkvpb.ConsumerState_CONSUMER_STATE_ACTIVE {
		return 0
	}
	return c.PositionMs + c.HoldMs
}

func targetText(c *vipkvpb.Consumer) string {
	prefixed := func(kind string, prefix []byte) string {
		if len(prefix) == 0 {
			return "all " + kind
		}
		return kind + " " + cli.Quote(prefix) + "*"
	}
	switch k := c.Target.GetKind().(type) {
	case *vipkvpb.WatchTarget_Keys:
		switch start, end := k.Keys.GetStart(), k.Keys.GetEnd(); {
		case string(end) == string(start)+"\x00":
			return "key " + cli.Quote(start)
		case len(end) == 0:
			return "keys from " + cli.Quote(start)
		default:
			return fmt.Sprintf("keys from %s to %s", cli.Quote(start), cli.Quote(end))
		}
	case *vipkvpb.WatchTarget_KeyPrefix:
		return prefixed("keys", k.KeyPrefix)
	case *vipkvpb.WatchTarget_Stream:
		if c.Records {
			return "records of " + cli.Quote(k.Stream)
		}
		return "stream " + cli.Quote(k.Stream)
	case *vipkvpb.WatchTarget_StreamPrefix:
		return prefixed("streams", k.StreamPrefix)
	}
	return "-"
}

func lagText(c *vipkvpb.Consumer) string {
	return (time.Duration(c.LagMs) * time.Millisecond).Round(time.Second).String()
}

func holdText(c *vipkvpb.Consumer) string {
	if c.HoldMs == 0 {
		return "-"
	}
	return input.FormatDuration(time.Duration(c.HoldMs) * time.Millisecond)
}

func positionText(c *vipkvpb.Consumer) string {
	if c.Loading {
		return "within the state of " + cli.TimeText(c.PositionMs)
	}
	return cli.TimeText(c.PositionMs)
}
