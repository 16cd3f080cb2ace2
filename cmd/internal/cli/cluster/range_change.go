package cluster

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

func newRangeTransfer(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "transfer RANGE STORE", Short: "Transfer a range's leadership to its replica on a store",
		Long: "Transfers a range's leadership to its replica on a store. The placement driver may\n" +
			"transfer it again at any time. vipkv range list shows the ids of ranges and stores.\n\n" +
			"  vipkv range list\n" +
			"  vipkv range transfer 2 s3",
		Args: cli.ArgsBetween(2, 2),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil {
				return cli.Usagef("vipkv range list shows the ids", "%q is not a range id", args[0])
			}
			store, err := strconv.ParseUint(strings.TrimPrefix(args[1], "s"), 10, 64)
			if err != nil {
				return cli.Usagef("write a store id as 1 or s1", "%q is not a store id", args[1])
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if err := cl.Admin().TransferLeader(c.Context(), id, store); err != nil {
				return err
			}
			return a.Result(cli.Object{"range": id, "leader_store": store},
				"range %d is led by s%d\n", id, store)
		},
	}
}

func newRangeSplit(a *cli.App) *cobra.Command {
	var tenant string
	var enc cli.Codec
	cmd := &cobra.Command{
		Use: "split KEY", Short: "Split a range at a key",
		Long: "Splits a range at a key. A stream may be split only at its start, or at an existing\n" +
			"record, though its newest records may be excluded. For any other key of a stream,\n" +
			"the end of the stream or of the range is used, whichever comes first. If a range\n" +
			"already begins at that key, it is not split again. Only vipkv range merge undoes the split.\n\n" +
			"  vipkv range split --tenant acme user/m      at a key of a tenant\n" +
			"  vipkv range split --hex 000000016b6d        at a key that includes its tenant's prefix",
		Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			key, err := enc.Decode("key", args[0])
			if err != nil {
				return err
			}
			if tenant == "" && !enc.Hex {
				return cli.Usagef("give --tenant NAME, or --hex and a key that includes its tenant's prefix",
					"--tenant is missing for key %q", args[0])
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			names := map[proto.TenantID]string{}
			if tenant != "" {
				t, err := cl.Admin().GetTenant(c.Context(), tenant)
				if err != nil {
					return err
				}
				key, names[proto.TenantID(t.Id)] = keys.Plain(proto.TenantID(t.Id), key), tenant
			}
			at, err := cl.Admin().SplitRange(c.Context(), key)
			if err != nil {
				return err
			}
			return a.Result(cli.Object{}.Bytes("key", at), "a range begins at %s\n",
				formatBound(at, "", names))
		},
	}
	cmd.Flags().StringVar(&tenant, "tenant", "", "name of the tenant that owns the key")
	cmd.Flags().BoolVar(&enc.Hex, "hex", false, "KEY is hexadecimal")
	return cmd
}
