package tenants

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/token"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func newTenantTokenKey(a *cli.App) *cobra.Command {
	return cli.NewGroup("token-key", "Manage the keys that verify a tenant's short-lived tokens (see vipkv token)",
		newTokenKeyCreate(a), newTokenKeyAdd(a), newTokenKeyList(a), newTokenKeyRevoke(a))
}

const tokenKeyLabelUsage = "the purpose of the key, shown by list"

const tokenKeyCreateHelp = `Makes a key pair on this machine, and uploads the public key. The private key
goes into FILE, which must not exist. Whoever has FILE can sign tokens for every role of the tenant:

  vipkv tenant token-key create acme ./acme.key
  vipkv token sign ./acme.key --role web

The key is Ed25519. For a JWT library that lacks it, such as jsonwebtoken, use --algorithm ES256.`

func newTokenKeyCreate(a *cli.App) *cobra.Command {
	var label, algorithm string
	var private crypto.Signer
	cmd := &cobra.Command{
		Use: "create NAME FILE [--algorithm NAME] [--label TEXT]", Short: "Make a key pair, and save its private key",
		Long: tokenKeyCreateHelp, Args: cli.ArgsBetween(2, 2),
		PreRunE: func(*cobra.Command, []string) (err error) {
			private, err = generateTokenKey(algorithm)
			return err
		},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) (err error) {
			file := args[1]
			// Reserving the name first shows that the file can be written, and protects an existing one.
			reserved, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if errors.Is(err, os.ErrExist) {
				return cli.Failf(cli.ExitConflict, "choose another name", "%s exists already", file)
			}
			if err != nil {
				return err
			}
			added, err := func() (*vipkvpb.AddTokenKeyResponse, error) {
				if err := reserved.Close(); err != nil {
					return nil, err
				}
				return createTokenKey(c, cl, private, args[0], file, label)
			}()
			if err != nil {
				return errors.Join(err, os.Remove(file))
			}
			document := addedTokenKeyJSON(added)
			document["file"] = file
			return a.Result(document, "token key %s created; its private key is in %s\n", added.Key.Id, file)
		}),
	}
	cmd.Flags().StringVar(&label, "label", "", tokenKeyLabelUsage)
	cmd.Flags().StringVar(&algorithm, "algorithm", "EdDSA", "the algorithm of the tokens: EdDSA, ES256 or RS256")
	return cmd
}

// generateTokenKey makes a private key for a JWT algorithm.
func generateTokenKey(algorithm string) (crypto.Signer, error) {
	switch strings.ToUpper(algorithm) {
	case "EDDSA", "ED25519":
		_, private, err := ed25519.GenerateKey(nil)
		return private, err
	case "ES256":
		return ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case "RS256":
		return rsa.GenerateKey(rand.Reader, 2048)
	}
	return nil, cli.Usagef("the algorithms are EdDSA, ES256 and RS256", "--algorithm %q is unknown", algorithm)
}

// createTokenKey uploads the public key of a private one, and writes the signer to a file.
func createTokenKey(
	c *cobra.Command, cl *client.Client, private crypto.Signer, tenant, file, label string,
) (*vipkvpb.AddTokenKeyResponse, error) {
	der, err := x509.MarshalPKIXPublicKey(private.Public())
	if err != nil {
		return nil, err
	}
	added, err := cl.Admin().AddTokenKey(c.Context(), tenant, der, label)
	if err != nil {
		return nil, err
	}
	content, err := token.Signer{KeyID: added.Key.Id, Authority: added.Authority, Key: private}.Marshal()
	if err == nil {
		err = cli.ReplaceFile(file, content)
	}
	if err != nil {
		return nil, fmt.Errorf("the token key %s was added, but is useless; revoke it: %w", added.Key.Id, err)
	}
	return added, nil
}

const tokenKeyAddHelp = `Uploads a public key whose private key stays elsewhere. FILE is in PEM form, and has an
Ed25519 key, an ECDSA key on P-256, or an RSA key of 2,048 to 4,096 bits:

  openssl genpkey -algorithm ed25519 -out private.pem
  openssl pkey -in private.pem -pubout -out public.pem
  vipkv tenant token-key add acme public.pem

The command prints the key's id, for the tokens' header "kid", and the cluster's authority, for
their claim "authority". Adding the same key again prints them again.`

func newTokenKeyAdd(a *cli.App) *cobra.Command {
	var label string
	cmd := &cobra.Command{
		Use: "add NAME FILE [--label TEXT]", Short: "Upload a public key", Long: tokenKeyAddHelp, Args: cli.ArgsBetween(2, 2),
		RunE: func(c *cobra.Command, args []string) error {
			content, err := input.ReadFile(args[1])
			if err != nil {
				return err
			}
			// Any other kind of block may be a private key, which must not leave this machine.
			block, _ := pem.Decode(content)
			if block == nil || block.Type != "PUBLIC KEY" {
				return cli.Usagef("openssl pkey -in private.pem -pubout prints the public key of a private one",
					"%s does not begin with a PEM block of the type PUBLIC KEY", args[1])
			}
			if _, err := token.ParsePublicKey(block.Bytes); err != nil {
				return cli.Usagef("", "%s: %w", args[1], err)
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			added, err := cl.Admin().AddTokenKey(c.Context(), args[0], block.Bytes, label)
			if err != nil {
				return err
			}
			return a.Result(addedTokenKeyJSON(added), "key-id: %s\nauthority: %s\nalgorithm: %s\n",
				added.Key.Id, added.Authority, added.Key.Algorithm)
		},
	}
	cmd.Flags().StringVar(&label, "label", "", tokenKeyLabelUsage)
	return cmd
}

func newTokenKeyList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list NAME", Short: "List a tenant's token keys", Args: cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			keys, err := cl.Admin().ListTokenKeys(c.Context(), args[0])
			if err != nil {
				return err
			}
			list, rows := []cli.Object{}, [][]string{{"ID", "CREATED", "ALGORITHM", "LABEL"}}
			for _, k := range keys {
				list = append(list, tokenKeyJSON(k))
				created := input.FormatTime(time.UnixMilli(k.CreatedMs))
				rows = append(rows, []string{k.Id, created, k.Algorithm, k.Label})
			}
			return a.ResultTable(cli.Object{"token_keys": list}, rows)
		}),
	}
}

func newTokenKeyRevoke(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "revoke NAME ID", Short: "Revoke a token key and all its tokens permanently", Args: cli.ArgsBetween(2, 2),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := cl.Admin().RevokeTokenKey(c.Context(), args[0], args[1]); err != nil {
				return err
			}
			return a.Result(cli.Object{"revoked": args[1]},
				"token key %s is revoked; nodes refuse its tokens within 5 seconds\n", args[1])
		}),
	}
}

func tokenKeyJSON(k *vipkvpb.TokenKey) cli.Object {
	return cli.Object{"id": k.Id, "label": k.Label, "created_ms": k.CreatedMs, "algorithm": k.Algorithm,
		"public_key": string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: k.PublicKey}))}
}

func addedTokenKeyJSON(added *vipkvpb.AddTokenKeyResponse) cli.Object {
	o := tokenKeyJSON(added.Key)
	o["authority"] = added.Authority
	return o
}
