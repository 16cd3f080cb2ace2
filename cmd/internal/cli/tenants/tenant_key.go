package tenants

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

func newTenantKey(a *cli.App) *cobra.Command {
	return cli.NewGroup("key", "Show and rotate a tenant's encryption keys", newTenantKeyShow(a), newTenantKeyRotate(a))
}

func newTenantKeyShow(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show where a tenant's keys are, and how far a rotation has come", Args: cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			info, err := cl.Admin().TenantKeys(c.Context(), args[0])
			if err != nil {
				return fmt.Errorf("tenant %q: %w", args[0], err)
			}
			return printTenantKeys(a, info)
		}),
	}
}

const tenantKeyRotateHelp = `Makes new keys for a tenant, encrypts its stored values again, and erases the old
keys. The tenant is served meanwhile. All nodes must answer before the new key is used.

The command shows the progress until the end. If it is interrupted, the cluster continues;
run it again to follow the same rotation.`

func newTenantKeyRotate(a *cli.App) *cobra.Command {
	var service string
	var noWait bool
	c := &cobra.Command{
		Use: "rotate NAME", Short: "Encrypt a tenant's data with new keys, or move it to another key service",
		Long: tenantKeyRotateHelp, Args: cli.ArgsBetween(1, 1),
		Example: "  vipkv tenant key rotate acme\n  vipkv tenant key rotate acme --key-service bank",
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := checkKeyServiceFlag(c, service); err != nil {
				return err
			}
			info, err := cl.Admin().RotateTenantKeys(c.Context(), args[0], service)
			if err == nil && !noWait {
				info, err = followRotation(c.Context(), a, cl.Admin(), info)
			}
			if err != nil {
				return fmt.Errorf("tenant %q: %w", args[0], err)
			}
			return printTenantKeys(a, info)
		}),
	}
	c.Flags().StringVar(&service, "key-service", "", "move the tenant to this service of the nodes' --key-services, or to keyfile")
	c.Flags().BoolVar(&noWait, "no-wait", false, "return once the rotation has begun")
	return c
}

// checkKeyServiceFlag refuses an empty --key-service, such as an unset variable of a script gives.
func checkKeyServiceFlag(c *cobra.Command, service string) error {
	if service == "" && c.Flags().Changed("key-service") {
		return cli.Usagef("name a service of the nodes' --key-services, or keyfile", "--key-service is empty")
	}
	return nil
}

// createTenant uses the call that older nodes know, unless a key service is named.
func createTenant(ctx context.Context, admin *client.Admin, name, service string) (*vipkvpb.Tenant, string, error) {
	if service == "" {
		return admin.CreateTenant(ctx, name)
	}
	return admin.CreateTenantUnder(ctx, name, service)
}

// followRotation shows the progress of the rotation in info until it ends.
func followRotation(ctx context.Context, a *cli.App, admin *client.Admin, info *vipkvpb.TenantKeysInfo) (*vipkvpb.TenantKeysInfo, error) {
	defer a.ShowProgress("")
	t, err := admin.GetTenant(ctx, info.Tenant)
	if err != nil {
		return nil, err
	}
	for problem := ""; info.Rotation != nil; {
		r := info.Rotation
		if r.Problem != "" && r.Problem != problem {
			a.ShowProgress("")
			a.Note("waiting: " + r.Problem)
			problem = r.Problem
		}
		total := max(cmp.Or(r.Pass.GetTotalBytes(), t.GetStoredBytes()), r.PassBytes, 1)
		a.ShowProgress(fmt.Sprintf("%s%s, %d values", cli.ProgressBar(r.PassBytes, total), proto.Word(r.Phase), r.Resealed) +
			cli.WorkLeftText(r.Pass.GetLeftMs()))
		if err := (wait.Real{}).Sleep(ctx, 300*time.Millisecond); err != nil {
			return nil, fmt.Errorf("the rotation continues in the cluster: %w", err)
		}
		if info, err = admin.TenantKeys(ctx, info.Tenant); err != nil {
			return nil, err
		}
	}
	return info, nil
}

func printTenantKeys(a *cli.App, info *vipkvpb.TenantKeysInfo) error {
	var list []cli.Object
	rows := [][]string{{"DATA KEY", "USE", "CREATED", "KEY SERVICE", "WRAPPED BY"}}
	for _, k := range info.DataKeys {
		list = append(list, cli.Object{"id": k.Id, "active": k.Active, "created_ms": k.CreatedMs,
			"key_service": k.KeyService, "key_name": k.KeyName, "key_version": k.KeyVersion})
		wrapper := strings.TrimSpace(k.KeyName + " " + k.KeyVersion)
		if k.InheritedFrom != "" {
			list[len(list)-1]["inherited_from"], wrapper = k.InheritedFrom, wrapper+" (made by cluster "+k.InheritedFrom+")"
		}
		use := "opens"
		if k.Active {
			use = "seals"
		}
		rows = append(rows, []string{fmt.Sprint(k.Id), use, input.FormatTime(time.UnixMilli(k.CreatedMs)),
			k.KeyService, wrapper})
	}
	r := info.Rotation
	if a.JSON {
		o := cli.Object{"tenant": info.Tenant, "domain_id": fmt.Sprintf("%016x", info.DomainId),
			"key_service": info.KeyService, "data_keys": list}
		if r != nil {
			o["rotation"] = cli.Object{"data_key": r.DataKey, "phase": proto.Word(r.Phase), "started_ms": r.StartedMs,
				"resealed": r.Resealed, "pass_bytes": r.PassBytes, "problem": r.Problem}.WithWork("pass", r.Pass)
		}
		return a.PrintJSON(o)
	}
	if err := a.Table(rows); err != nil || r == nil {
		return err
	}
	pass := ""
	if r.Pass != nil {
		pass = " (" + cli.WorkText(r.Pass) + ")"
	}
	if err := a.Printf("rotation to data key %d: %s; %d values encrypted again, %s covered in this pass%s\n",
		r.DataKey, proto.Word(r.Phase), r.Resealed, cli.Size(r.PassBytes), pass); err != nil || r.Problem == "" {
		return err
	}
	return a.Printf("waiting: %s\n", r.Problem)
}
