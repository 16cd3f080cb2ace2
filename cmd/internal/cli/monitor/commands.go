// Package monitor has the commands that show a cluster's state and look for the causes of problems: status, doctor,
// events, slow, audit, call, debug and console.
package monitor

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// Commands returns the commands that monitor and troubleshoot. The help lists [NewConsole] under another heading.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		withWatch(a, newStatus(a)), newDoctor(a), newEvents(a), newSlow(a), newAudit(a),
		newCall(a), newDebug(a),
	}
}
