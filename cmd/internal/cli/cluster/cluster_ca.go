package cluster

import (
	"context"
	"encoding/pem"
	"os"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

const clusterCAHelp = `Prints the certificate of the cluster's authority (PEM), or writes it to
FILE. Clients in other languages, and tools such as openssl, need it to verify the cluster's
nodes. It is not a secret.

Go programs and vipkv itself do not need the file, because the credential contains the
certificate's fingerprint. Any credential of the cluster can be used for this command.`

func newClusterCA(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "ca [FILE]", Short: "Print the certificate that clients need to verify nodes",
		Long: clusterCAHelp, Args: cli.ArgsBetween(0, 1),
		RunE: func(c *cobra.Command, args []string) error {
			plaintext, err := a.ResolvePlaintext()
			if err != nil {
				return err
			}
			if plaintext {
				return cli.Usagef("leave --plaintext and VIPKV_PLAINTEXT out",
					"nodes show their certificates over TLS only")
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			text, err := AuthorityPEM(c.Context(), cl)
			if err != nil {
				return err
			}
			if len(args) == 1 {
				return WriteAuthority(args[0], text)
			}
			return a.Result(map[string]string{"certificate": string(text)}, "%s", text)
		},
	}
}

// AuthorityPEM fetches the certificate of the cluster's authority from a node, and encodes it as PEM.
func AuthorityPEM(ctx context.Context, cl *client.Client) ([]byte, error) {
	cert, err := cl.Authority(ctx)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}), nil
}

// WriteAuthority writes a certificate to a file that all users can read.
func WriteAuthority(file string, text []byte) error {
	if err := cli.ReplaceFile(file, text); err != nil {
		return err
	}
	return os.Chmod(file, 0o644)
}
