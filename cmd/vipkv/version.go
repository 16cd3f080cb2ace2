package main

import (
	_ "embed"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

func newVersion(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: cli.ArgsBetween(0, 0),
		RunE: func(*cobra.Command, []string) error {
			return a.Result(cli.Object{"version": version(), "go": runtime.Version()},
				"vipkv %s (%s, %s/%s)\n", version(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
		},
	}
}

// buildVersion is set by the linker in make build and make dist. Other builds leave it empty.
var buildVersion string

// release is the version of all that is built from this source: the binary, the SDKs' packages and the chart.
//
//go:embed VERSION
var release string

// version returns buildVersion, or else the release with the commit that Go has recorded.
func version() string {
	if buildVersion != "" {
		return buildVersion
	}
	v := "v" + strings.TrimSpace(release)
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				return v + "+" + s.Value[:min(8, len(s.Value))]
			}
		}
	}
	return v
}
