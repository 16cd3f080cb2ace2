package copies

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func newBackupStatus(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show each backup job's newest backup, and the progress of full backups",
		Example: "  vipkv backup status", Args: cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			list, err := cl.Admin().ListBackups(c.Context())
			if err != nil {
				return err
			}
			text, warnings := cmp.Or(BackupLines(list), "there is no backup job\n"), backupWarnings(list)
			for _, warning := range warnings {
				text += "warning: " + warning + "\n"
			}
			return a.Result(cli.Object{"jobs": BackupsJSON(list), "warnings": append([]string{}, warnings...)}, "%s", text)
		}),
	}
}

func unfinishedText(u *vipkvpb.UnfinishedBackup) string {
	text := fmt.Sprintf("full backup of %s: %s", cli.Quote([]byte(u.Name)), cli.Size(u.ReadBytes))
	if u.ExpectedBytes > u.ReadBytes {
		text += fmt.Sprintf(" of about %s (%d %%)", cli.Size(u.ExpectedBytes), 100*u.ReadBytes/u.ExpectedBytes)
	}
	if !u.Running {
		text += ", waiting"
	} else if u.LeftMs > 0 {
		text += ", " + input.FormatDuration(time.Duration((u.LeftMs+999)/1000)*time.Second) + " left"
	}
	return text
}

func unfinishedLines(list []*vipkvpb.UnfinishedBackup) (lines []string) {
	for _, u := range list {
		text := unfinishedText(u)
		if u.Awaited {
			text += "; its new backups can be restored once this ends"
		}
		lines = append(lines, text)
	}
	return firstLines(lines)
}

func unfinishedJSON(list []*vipkvpb.UnfinishedBackup) []cli.Object {
	objects := []cli.Object{}
	for _, u := range list {
		objects = append(objects, cli.Object{"tenant": u.Name, "time": archive.Clock(proto.Timestamp(u.At)), "read_bytes": u.ReadBytes,
			"expected_bytes": u.ExpectedBytes, "left_ms": u.LeftMs, "running": u.Running, "awaited": u.Awaited, "error": u.Error})
	}
	return objects
}
