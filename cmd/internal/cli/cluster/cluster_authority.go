package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const authorityHelp = `The cluster's certificate authority signs the certificates that nodes
show to clients. Each credential contains the authority's fingerprint, so that clients connect
to nodes of this cluster only. Anyone with both a node's data directory and the keyfile can
obtain the authority's key and pose as a node.

To replace the authority:

  1. Run vipkv cluster authority replace. Existing credentials still work.
  2. Wait two minutes. A credential created any sooner still belongs to the old authority.
  3. Create an admin credential with vipkv cluster credential create, and use it from now on.
     Give each client a new credential, and revoke its old one (vipkv tenant credential).
     Clients in other languages also need the new certificate (vipkv cluster ca). To count the
     old credentials that are not revoked yet, run vipkv cluster authority show.
  4. Run vipkv cluster authority end. Within a minute, the Go client and this program can no
     longer connect with old credentials. A client that does not check the authority can still
     use them, so make sure that all old credentials are revoked.`

// authorityCall is a method of client.Admin that returns the authority.
type authorityCall func(*client.Admin, context.Context) (*vipkvpb.Authority, error)

func newAuthority(a *cli.App) *cobra.Command {
	command := func(use, short string, call authorityCall) *cobra.Command {
		return &cobra.Command{Use: use, Short: short, Long: authorityHelp, Args: cli.ArgsBetween(0, 0),
			RunE: func(c *cobra.Command, _ []string) error {
				return runAuthorityCall(c.Context(), a, call)
			}}
	}
	return cli.NewGroup("authority", "Show and replace the certificate authority (CA) that clients trust",
		command("show", "Show the CA, and count the credentials of the previous one",
			(*client.Admin).Authority),
		command("replace", "Create a new CA, and keep the old one for now",
			(*client.Admin).ReplaceAuthority),
		command("end", "Remove the old CA; clients with old credentials can no longer connect",
			(*client.Admin).EndAuthority))
}

// runAuthorityCall makes the call, and prints the state of the authority that it returns.
func runAuthorityCall(ctx context.Context, a *cli.App, call authorityCall) error {
	cl, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	state, err := call(cl.Admin(), ctx)
	if err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(cli.Object{"fingerprint": state.Fingerprint,
			"old_fingerprint": state.OldFingerprint, "old_credentials": state.OldCredentials})
	}
	if state.OldFingerprint == "" {
		return a.Printf("authority %s\n", state.Fingerprint)
	}
	return a.Printf("authority %s\nold authority %s, its credentials that are not revoked: %d\n",
		state.Fingerprint, state.OldFingerprint, state.OldCredentials)
}
