package monitor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/start"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/doctor"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/printable"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const doctorHelp = `Looks for faults, and gives a remedy for each. It changes nothing. Findings give exit code 12.

With the admin or a viewer's credential, it checks the cluster: health, clocks, space, whether this
machine reaches each node, certificates, versions, settings, root keys, Vault, roles, backups, and
credentials that expire while they are in use.

With --config, or --data and --keyfile, it checks a node on this machine, also before its first
start: keyfile, identity, directory, space, the time of a sync, Vault, limits and ports. Run it as
the node's user. The cluster is then checked only if there is a credential.

  vipkv doctor
  vipkv doctor --config /etc/vipkv/vipkv.yaml
  vipkv doctor --data ./node1 --keyfile ./keyfile`

func newDoctor(a *cli.App) *cobra.Command {
	var file string
	var ignored []string
	var flags start.NodeConfig
	c := &cobra.Command{
		Use: "doctor", Short: "Look for faults of the cluster or of this machine, and say how to fix them",
		Long: doctorHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			report, local := doctor.NewReport(), doctor.Member{}
			onMachine := slices.ContainsFunc([]string{"config", "data", "keyfile", "identity", "listen", "listen-peer",
				"listen-http"}, c.Flags().Changed)
			if onMachine {
				m, err := machineOf(file, &flags, c.Flags().Changed)
				if err != nil {
					return err
				}
				local = report.CheckMachine(c.Context(), m)
			}
			if credential, err := a.ResolveCredential(); onMachine && err == nil && credential == "" {
				report.Note("the cluster was not checked, because there is no credential")
			} else if err := checkCluster(c.Context(), a, report, local); err != nil && onMachine {
				report.Note("the cluster was not checked: %v", err)
			} else if err != nil {
				return err
			}
			for _, check := range input.List(ignored) {
				report.Ignore(check)
			}
			return printDoctor(a, report)
		},
	}
	f := c.Flags()
	f.StringVar(&file, "config", "", "configuration file of the node to check, as for vipkv start")
	f.StringSliceVar(&ignored, "ignore", nil, "show the faults of these checks as notes, such as roles")
	f.StringVar(&flags.Data, "data", "", "the node's data directory")
	f.StringVar(&flags.Keyfile, "keyfile", "", "the node's keyfile")
	f.StringVar(&flags.Identity, "identity", "", "the node's identity directory (default: DATA.identity)")
	f.StringVar(&flags.Listen, "listen", cli.DefaultListen, "the node's address for clients")
	f.StringVar(&flags.ListenPeer, "listen-peer", cli.DefaultListenPeer, "the node's address for other nodes")
	f.StringVar(&flags.ListenHTTP, "listen-http", cli.DefaultListenHTTP, "the node's address for metrics")
	return c
}

// machineOf reads a node's configuration as vipkv start does.
func machineOf(file string, flags *start.NodeConfig, isSet func(string) bool) (m doctor.Machine, err error) {
	cfg := start.DefaultNodeConfig()
	if file != "" {
		if err := start.ReadConfig(file, &cfg); err != nil {
			return m, err
		}
	}
	start.OverrideConfig(&cfg, flags, func(name string) bool { return name != "plaintext" && isSet(name) })
	if err := cfg.Validate(); err != nil {
		return m, err
	}
	if err := cfg.ExpandPaths(); err != nil {
		return m, err
	}
	m = doctor.Machine{FS: engine.DefaultFS(), DataDir: cfg.Data, Keyfile: cfg.Keyfile, Identity: cfg.IdentityDir(),
		Join: cfg.Join, Listen: map[string]string{}}
	m.DiskReserveBytes, _ = input.ParseSize(cfg.Set["disk-reserve-bytes"]) // 0 unless it is a size
	if m.Vaults, err = cli.ReadKeyServices(cfg.KeyServices); err != nil {
		return m, err
	}
	for _, address := range cfg.Addresses() {
		if strings.HasPrefix(address.Flag, "listen") {
			m.Listen[address.Flag] = address.Value
		}
	}
	return m, nil
}

func checkCluster(ctx context.Context, a *cli.App, report *doctor.Report, local doctor.Member) error {
	cl, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	connection, err := a.Connection()
	if err != nil {
		return err
	}
	cluster := doctor.Cluster{Admin: cl.Admin(), Endpoints: connection.Endpoints,
		Probe: func(ctx context.Context, address string) client.EndpointState {
			one, err := a.OpenWith(ctx, []string{address}, connection.Credential, cli.ProbeTimeout)
			if err != nil {
				return client.EndpointState{Err: err}
			}
			defer one.Close()
			return one.Probe(ctx)[0]
		}}
	if dir := a.Target.Demo; dir != "" {
		cluster.StartCommand = func(node uint64) string { return cli.DemoStartCommand(dir, node) }
	}
	if !connection.Plaintext {
		cluster.CertificateEnd = doctor.CertificateEnd
	}
	return report.CheckCluster(ctx, cluster, local)
}

func printDoctor(a *cli.App, report *doctor.Report) error {
	var text strings.Builder
	for _, check := range report.Checked {
		ok := true
		for _, f := range report.Findings {
			if f.Check == check {
				ok = false
				fmt.Fprintf(&text, "FAULT  %s: %s\n       %s\n", check, printable.Line(f.Text), printable.Line(f.Remedy))
			}
		}
		if ok {
			fmt.Fprintf(&text, "ok     %s\n", check)
		}
	}
	for _, note := range report.Notes {
		fmt.Fprintf(&text, "note   %s\n", printable.Line(note))
	}
	if len(report.Findings) == 0 {
		text.WriteString("no faults\n")
	}
	if err := a.Result(report, "%s", &text); err != nil || len(report.Findings) == 0 {
		return err
	}
	return cli.Failf(cli.ExitProblems, "", "faults found: %d", len(report.Findings))
}
