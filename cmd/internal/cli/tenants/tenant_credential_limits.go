package tenants

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// credentialLimits holds the flags --role and --expires of "credential create".
type credentialLimits struct{ client.CredentialLimits }

func (l *credentialLimits) addFlags(cmd *cobra.Command, admin bool) {
	usage := `a role from "vipkv tenant role set" (default: all rights within the tenant)`
	if admin {
		usage = "viewer or backup, which can change nothing (default: admin)"
	}
	cmd.Flags().StringVar(&l.Role, "role", "", usage)
	cmd.Flags().Var(input.DurationFlag(&l.ValidFor), "expires",
		"time after which the credential expires, such as 12h or 30d (default: never)")
}

// check refuses values that would make a credential with more rights than the user meant, such as an empty role from
// an unset variable.
func (l *credentialLimits) check(cmd *cobra.Command) error {
	if cmd.Flags().Changed("role") && l.Role == "" {
		return cli.Usagef("leave --role out for a credential with all rights", "--role is empty")
	}
	if cmd.Flags().Changed("expires") && (l.ValidFor <= 0 || l.ValidFor > tenant.ValidMax) {
		return cli.Usagef("leave --expires out for a credential that never expires",
			"--expires must be positive, and at most 100 years")
	}
	return nil
}

// create makes the credential. Without limits, it uses the call that nodes of all versions know.
func (l *credentialLimits) create(
	ctx context.Context, admin *client.Admin, owner client.Owner, label string,
) (*vipkvpb.CreateCredentialResponse, error) {
	if l.CredentialLimits == (client.CredentialLimits{}) {
		return admin.CreateCredential(ctx, owner, label)
	}
	return admin.CreateLimitedCredential(ctx, owner, label, l.CredentialLimits)
}

// addLimitsJSON adds the fields "role", "expires_ms" and "needs_replacement" of a credential that has them.
func addLimitsJSON(o cli.Object, c *vipkvpb.Credential) cli.Object {
	if c.Role != "" {
		o["role"] = c.Role
	}
	if c.ExpiresMs != 0 {
		o["expires_ms"] = c.ExpiresMs
	}
	if c.NeedsReplacement {
		o["needs_replacement"] = true
	}
	return o
}

// addLimitsColumns inserts the columns ROLE and EXPIRES before the last one, if any credential has a limit. The table
// has a heading, and then a row for each credential.
func addLimitsColumns(rows [][]string, list []*vipkvpb.Credential) [][]string {
	if !slices.ContainsFunc(list, func(c *vipkvpb.Credential) bool { return c.Role != "" || c.ExpiresMs != 0 }) {
		return rows
	}
	last := len(rows[0]) - 1
	rows[0] = slices.Insert(rows[0], last, "ROLE", "EXPIRES")
	for i, c := range list {
		role, expires := c.Role, "never"
		if role == "" {
			role = "(all rights)"
		}
		if c.ExpiresMs != 0 {
			at := time.UnixMilli(c.ExpiresMs)
			if expires = input.FormatTime(at); at.Before(time.Now()) {
				expires += " (expired)"
			}
		}
		if c.NeedsReplacement {
			expires += " (in use: replace it)"
		}
		rows[i+1] = slices.Insert(rows[i+1], last, role, expires)
	}
	return rows
}
