package cluster

import (
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const operatorCancelHelp = `Ends the change that is being made to a range. A half-made replica is removed. Balancing
leaves the range alone for 10 minutes. A change that the range needs, for a repair, a policy or a
decommission, begins again after 5 seconds.`

func newOperator(a *cli.App) *cobra.Command {
	return cli.NewGroup("operator", "List and cancel the changes that are being made to ranges",
		&cobra.Command{
			Use: "list", Short: "List the running changes, with their reasons", Args: cli.ArgsBetween(0, 0),
			RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
				operators, err := cl.Admin().ListOperators(c.Context(), 0)
				if err != nil {
					return err
				}
				list, rows := []cli.Object{}, [][]string{{"RANGE", "KIND", "RUNNING", "STEP", "REASON"}}
				for _, o := range operators {
					list = append(list, operatorJSON(o))
					rows = append(rows, []string{cli.U64(o.RangeId), o.Kind,
						(time.Duration(o.RunningMs) * time.Millisecond).String(), stepText(o), o.Reason})
				}
				return a.ResultTable(cli.Object{"operators": list}, rows)
			}),
		},
		&cobra.Command{
			Use: "cancel RANGE", Short: "End the running change of a range", Long: operatorCancelHelp, Args: cli.ArgsBetween(1, 1),
			RunE: onRange(a, func(c *cobra.Command, admin *client.Admin, id uint64, _ []string) error {
				o, err := admin.CancelOperator(c.Context(), id)
				if err != nil {
					return err
				}
				return a.Result(cli.Object{"cancelled": operatorJSON(o)}, "range %d: cancelled %s (%s)\n", id, o.Kind, o.Reason)
			}),
		})
}

// onRange returns a RunE function for a command whose first argument is a range's id. run gets the other arguments.
func onRange(
	a *cli.App, run func(c *cobra.Command, admin *client.Admin, id uint64, args []string) error,
) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		id, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil || id == 0 {
			return cli.Usagef("vipkv range list shows the ids", "%q is not a range id", args[0])
		}
		return a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return run(c, cl.Admin(), id, args[1:])
		})(c, args)
	}
}

func operatorJSON(o *vipkvpb.Operator) cli.Object {
	return cli.Object{"range": o.RangeId, "kind": o.Kind, "reason": o.Reason, "step": o.Step, "waiting": o.Waiting,
		"running_ms": o.RunningMs}
}

func stepText(o *vipkvpb.Operator) string {
	if o.Waiting != "" {
		return o.Step + " (" + o.Waiting + ")"
	}
	return o.Step
}
