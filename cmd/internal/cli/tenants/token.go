package tenants

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/token"
)

func newToken(a *cli.App) *cobra.Command {
	return cli.NewGroup("token", "Sign short-lived tokens (JWTs) that grant a role of a tenant", newTokenSign(a))
}

const tokenSignHelp = `Prints a token that grants a role of a tenant for up to 15 minutes. It needs no
connection to the cluster. Use the token wherever a credential is expected:

  vipkv tenant token-key create acme ./acme.key
  vipkv kv get user/1 --credential "$(vipkv token sign ./acme.key --role web)"

With --user, and a role that allows the action member, the token reaches that user's
conversations and nothing else:

  vipkv tenant role set acme user --allow member:room/
  vipkv conversation inbox --credential "$(vipkv token sign ./acme.key --role user --user ada)"

FILE is from "vipkv tenant token-key create". It can also be a private key in PEM form; then give
--key-id and --authority as "vipkv tenant token-key add" printed them.`

func newTokenSign(a *cli.App) *cobra.Command {
	var role, user, keyID, authority string
	valid := 5 * time.Minute
	cmd := &cobra.Command{
		Use: "sign FILE --role ROLE [--user USER] [--expires DURATION]", Short: "Sign a token, and print it",
		Long: tokenSignHelp, Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			if tenant.CheckName(role) != nil {
				return cli.Usagef("vipkv tenant role list shows the roles", "--role must name a role of the tenant")
			}
			if err := cli.CheckUsers(user); err != nil && c.Flags().Changed("user") {
				return err
			}
			content, err := input.ReadFile(args[0])
			if err != nil {
				return err
			}
			signer, err := token.ParseSigner(content)
			if err != nil {
				return cli.Usagef("vipkv tenant token-key create makes such a file", "%s: %w", args[0], err)
			}
			signer.KeyID, signer.Authority = cmp.Or(keyID, signer.KeyID), cmp.Or(authority, signer.Authority)
			if signer.KeyID == "" || signer.Authority == "" {
				return cli.Usagef("vipkv tenant token-key add prints both", "%s needs --key-id and --authority", args[0])
			}
			now := time.Now()
			text, err := signer.SignFor(user, role, now, valid)
			if err != nil {
				return cli.Usagef("", "%w", err)
			}
			document := cli.Object{"token": text, "role": role}.Expires(now.Add(valid).Truncate(time.Second))
			if user != "" {
				document["user"] = user
			}
			return a.Result(document, "%s\n", text)
		},
	}
	f := cmd.Flags()
	f.StringVar(&role, "role", "", "the tenant's role that the token grants")
	f.StringVarP(&user, "user", "u", "", "the only user for whom the token acts in conversations (the claim \"sub\")")
	f.Var(input.DurationFlag(&valid), "expires", "time after which the token expires, at most 15m")
	f.StringVar(&keyID, "key-id", "", "id of the token key (default: from FILE)")
	f.StringVar(&authority, "authority", "", "fingerprint of the cluster's certificate authority (default: from FILE)")
	return cmd
}
