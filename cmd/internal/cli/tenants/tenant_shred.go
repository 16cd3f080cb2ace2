package tenants

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/tenant/custody/shredreport"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const tenantShredHelp = `Deletes a tenant as "tenant delete" does, destroys its key in Vault, and has all
nodes drop its keys from their memory. This cannot be undone. Once the key in Vault is
destroyed, no backup of the tenant can be opened. The backups of a tenant of the keyfile stay
readable with that keyfile; vipkv backup forget deletes their keys.

The command writes a report that the cluster's authority has signed. It says which copies can
still be opened, and names the tenant's clones and predecessors. If Vault or a node fails, the
report says so and the command fails; repeat it with --id. A tenant with a key in Vault can also
be shredded after its deletion.

A cluster made by vipkv cluster restore or vipkv cluster recover shares its keys in Vault with the
original. A shred there spares them, unless --destroy-keys-of names the original.`

func newTenantShred(a *cli.App) *cobra.Command {
	var yes bool
	req := &vipkvpb.ShredTenantRequest{}
	var path string
	c := &cobra.Command{
		Use: "shred NAME", Short: "Delete a tenant, destroy its keys, and write a signed report",
		Long: tenantShredHelp, Example: "  vipkv tenant shred acme --report acme-shred.json", Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			if !yes {
				if err := confirmDeletion(c.Context(), a, args[0]); err != nil {
					return err
				}
			}
			path = cmp.Or(path, fmt.Sprintf("shred-%s-%s.json", url.PathEscape(args[0]), time.Now().UTC().Format("20060102T150405Z")))
			req.Tenant = args[0]
			signed, err := shredInto(c.Context(), a, path, req)
			if err != nil {
				return err
			}
			r, _, err := shredreport.Open(signed)
			if err != nil {
				return err
			}
			if err := a.Result(cli.Object{"file": path, "report": r}, "%sreport: %s\n", describeShred(r), path); err != nil || r.Complete {
				return err
			}
			return fmt.Errorf("the shred is incomplete: mend what the report names, and run `vipkv tenant shred %s --id %d`",
				r.Tenant, r.TenantID)
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "shred without confirmation")
	c.Flags().Uint32Var(&req.TenantId, "id", 0, "shred only the tenant with this id, which may be deleted already")
	c.Flags().StringSliceVar(&req.DestroyKeysOf, "destroy-keys-of", nil,
		"also destroy keys that the cluster with this `ID` has made; that cluster and its backups lose the tenant too")
	c.Flags().StringVar(&path, "report", "", "new file for the report (default: shred-NAME-TIME.json)")
	return c
}

// shredInto creates the report's file first, so that a bad path destroys nothing.
func shredInto(ctx context.Context, a *cli.App, path string, req *vipkvpb.ShredTenantRequest) ([]byte, error) {
	cl, err := a.Open(ctx)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return nil, cli.Usagef("give --report the path of a new file", "nothing was shredded: %w", err)
	}
	signed, err := cl.Admin().ShredTenantWith(ctx, req)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("tenant %q: %w", req.Tenant, err), f.Close(), os.Remove(path))
	}
	_, err = f.Write(signed)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return nil, fmt.Errorf("the tenant is shredded, but its report is not written; repeat the command: %w", err)
	}
	return signed, nil
}

func describeShred(r *shredreport.Report) string {
	var b strings.Builder
	fmt.Fprintf(&b, "tenant %s (id %d) was deleted at %s\n", r.Tenant, r.TenantID, r.Deleted.Format(time.RFC3339))
	for _, h := range r.Holders {
		if h.Destroyed {
			fmt.Fprintf(&b, "its key %s in %s is destroyed\n", h.Key, h.Service)
		}
	}
	if r.Final {
		b.WriteString("no backup and no copy of the disks can be opened any more\n")
	} else {
		fmt.Fprintf(&b, "can still be opened:\n  - %s\n", strings.Join(r.Remaining, "\n  - "))
	}
	fmt.Fprintf(&b, "not covered:\n  - %s\n", strings.Join(r.NotCovered, "\n  - "))
	return b.String()
}

// reportBytesMax bounds the file that verify-shred reads.
const reportBytesMax = 64 << 20

func newTenantVerifyShred(a *cli.App) *cobra.Command {
	var authorityFile string
	c := &cobra.Command{
		Use: "verify-shred FILE", Short: "Check the signature of a shred report, and show it", Args: cli.ArgsBetween(1, 1),
		Long: "Checks that a report is unchanged, and that the cluster's authority has signed it. With\n" +
			"--authority, no cluster and no credential is needed.",
		Example: "  vipkv tenant verify-shred acme-shred.json --authority ca.crt",
		RunE: func(c *cobra.Command, args []string) error {
			content, err := input.ReadAtMost(args[0], reportBytesMax)
			if err != nil {
				return err
			}
			r, signer, err := shredreport.Open(content)
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			trusted, err := trustedAuthority(c.Context(), a, authorityFile)
			if err != nil {
				return err
			}
			fingerprint := credential.Fingerprint(signer)
			if want := credential.Fingerprint(trusted); fingerprint != want {
				return fmt.Errorf("%s is signed by the authority %s, not by %s; if the authority was replaced, "+
					"give the earlier certificate with --authority", args[0], fingerprint, want)
			}
			return a.Result(cli.Object{"authority": fingerprint, "report": r},
				"signed by the authority %s\n%s", fingerprint, describeShred(r))
		},
	}
	c.Flags().StringVar(&authorityFile, "authority", "", "certificate from vipkv cluster ca (default: ask the cluster)")
	return c
}

// trustedAuthority returns the certificate in a file or, if path is empty, that of the cluster.
func trustedAuthority(ctx context.Context, a *cli.App, path string) (*x509.Certificate, error) {
	if path == "" {
		cl, err := a.Open(ctx)
		if err != nil {
			return nil, err
		}
		defer cl.Close()
		return cl.Authority(ctx)
	}
	text, err := input.ReadFile(path)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, cli.Usagef("vipkv cluster ca FILE writes it", "%s holds no PEM certificate", path)
	}
	return x509.ParseCertificate(block.Bytes)
}
