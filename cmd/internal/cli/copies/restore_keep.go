package copies

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/restore"
)

const keepCredentialsHelp = `

With --all --keep-credentials, the applications need no new secrets. It brings back the credentials,
JWT signing keys, roles, the clients' certificate authority, the operators' credentials and the
usage, as of the newest backup. The nodes must run with the lost cluster's keyfile. The tenants
stay suspended: repeat the revocations, changes of roles, suspensions and deletions since that
backup, and replay the erasures. Then run vipkv cluster recover confirm.`

const keptText = `kept %d credentials of tenants, %d JWT signing keys, %d credentials of operators and %d usage records
These credentials are refused until you confirm. Repeat the revocations, changes of roles, suspensions, deletions and
erasures since %s, then run: vipkv cluster recover confirm
`

// finishKeeping ends a restore with --keep-credentials, and prints its result.
func finishKeeping(ctx context.Context, a *cli.App, plan *restore.Plan, outcomes []restore.Outcome, result cli.Object) error {
	if !slices.ContainsFunc(outcomes, func(o restore.Outcome) bool { return o.Err == nil }) {
		return printRestoredTenants(a, outcomes, plan.Skipped, result)
	}
	keeper := plan.Target.Keep
	stop := a.ShowEvery(func() string {
		done, days := keeper.DaysDone.Load(), keeper.Days.Load()
		if done == days {
			return "waiting for the nodes' new certificates"
		}
		return fmt.Sprintf("%s%d of %d days of usage; the tenants can be confirmed meanwhile", cli.ProgressBar(done, days), done, days)
	})
	kept, usageErr := keeper.Finish(ctx)
	if stop(); ctx.Err() != nil {
		return ctx.Err()
	}
	asOf := restore.TimeText(uint64(kept.AsOf))
	result["kept"] = cli.Object{"credentials": kept.Credentials, "token_keys": kept.TokenKeys, "operator_credentials": kept.Operators,
		"usage_records": kept.UsageRecords, "as_of": asOf, "warnings": append([]string{}, kept.Warnings...)}
	err := printRestoredTenants(a, outcomes, plan.Skipped, result)
	if a.NoteWarnings(kept.Warnings); !a.JSON {
		err = cmp.Or(err, a.Printf(keptText, kept.Credentials, kept.TokenKeys, kept.Operators, kept.UsageRecords, asOf))
	}
	if err != nil || usageErr == nil {
		return err
	}
	code, _ := cli.Explain(explainBackup(usageErr))
	return cli.Failf(code, "the tenants are complete, and can be confirmed; the same command adds the usage later", "%w", usageErr)
}
