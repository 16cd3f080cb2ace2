package cluster

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/start"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/kube"
)

const kubernetesHelp = `The Helm chart runs these commands in its pods and hooks. They work only in a pod,
whose service account they use. They read the admin credential from --admin-secret, and reach the
cluster at --endpoints.`

const kubernetesStartHelp = `Runs a node like vipkv start, and makes it a member of the release's cluster.

If the admin Secret has the key new-cluster, the release's first pod founds a cluster, and
replaces that key by its admin credential. Every other new node joins with that credential.
If the pod has lost an earlier volume, the node of that volume is replaced and removed.`

const kubernetesStopHelp = `Returns when this pod's node can stop without the loss of a quorum, as vipkv node
ok-to-stop does. It is the pod's preStop hook. Pods that are deleted together take turns. If the
StatefulSet was scaled down past the pod, the node is decommissioned first.

It returns at once if the release is uninstalled or scaled to zero, or if no pod is ready.`

const kubernetesPrepareHelp = `Prepares an install, an upgrade or a rollback. It creates the Secrets of a new
cluster, waits until a rollout would not stop a ready pod before an unready one, and decommissions
the nodes beyond --pods.

The exit code is 4 if the change is not safe: an existing cluster lacks a Secret or its volumes, or
the replicas have no other place. It is 6 if --wait has passed; decommissions then continue.`

// kubernetesCommands builds the subcommands of vipkv kubernetes.
type kubernetesCommands struct {
	*cli.App
	release, adminSecret string
}

func newKubernetes(a *cli.App) *cobra.Command {
	k := &kubernetesCommands{App: a}
	c := cli.NewGroup("kubernetes", "Run the pods and hooks of the Helm chart", k.start(), k.awaitStop(), k.prepare(), k.finish())
	c.Long, c.Hidden = kubernetesHelp, true
	c.PersistentFlags().StringVar(&k.release, "release", "", "name of the Helm release")
	c.PersistentFlags().StringVar(&k.adminSecret, "admin-secret", "", "Secret with the admin credential (default RELEASE-admin)")
	return c
}

// openRelease returns the release of this pod. The caller must call done when it no longer uses the release.
func (k *kubernetesCommands) openRelease(logger *slog.Logger) (r *kube.Release, done func(), err error) {
	if k.release == "" {
		return nil, nil, cli.Usagef("the name that was given to helm install", "--release is missing")
	}
	host, port := k.Env("KUBERNETES_SERVICE_HOST"), k.Env("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, nil, cli.Usagef("the Helm chart runs this command; see docs/deploy/kubernetes.md",
			"this is no pod: KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set")
	}
	api, err := kube.NewAPI(net.JoinHostPort(host, port), kube.AccountDir)
	if err != nil {
		return nil, nil, err
	}
	connection := &adminConnection{app: k.App}
	return &kube.Release{API: api, Name: k.release, AdminSecret: cmp.Or(k.adminSecret, k.release+"-admin"),
		Connect: connection.with, Logger: logger}, connection.close, nil
}

// adminConnection keeps a client open for as long as the credential stays the same.
type adminConnection struct {
	app        *cli.App
	client     *client.Client
	credential string
}

func (c *adminConnection) with(ctx context.Context, credential string) (kube.Cluster, error) {
	if c.client == nil || credential != c.credential {
		c.close()
		cl, err := c.app.OpenWith(ctx, c.app.ResolveEndpoints(), credential, c.app.Timeout)
		if err != nil {
			return nil, err
		}
		c.client, c.credential = cl, credential
	}
	return c.client.Admin(), nil
}

func (c *adminConnection) close() {
	if c.client != nil {
		c.client.Close()
		c.client = nil
	}
}

func (k *kubernetesCommands) start() *cobra.Command {
	c := start.NewStartWith(k.App, func(ctx context.Context, cfg start.NodeConfig) error {
		if cfg.Init || cfg.JoinToken != "" {
			return cli.Usagef("the admin Secret decides how the node joins", "--init and --join-token are not for a pod of the chart")
		}
		if cfg.AdminCredentialOut != "" {
			member, err := cfg.IdentityDir().Member()
			if err != nil {
				return err
			}
			if member == nil {
				return cli.Usagef("a new cluster's credential goes into the admin Secret",
					"--admin-credential-out is only for a pod that belongs to a cluster")
			}
		}
		pod, err := os.Hostname()
		if err != nil {
			return err
		}
		r, done, err := k.openRelease(cfg.Logger)
		if err != nil {
			return err
		}
		enrolCtx, cancel := context.WithCancel(ctx)
		var enrolling sync.WaitGroup
		defer enrolling.Wait()
		defer cancel()
		enrolling.Go(func() {
			defer done()
			_ = r.Enrol(enrolCtx, pod, cfg.IdentityDir()) // fails only when the node stops
		})
		return start.RunNode(ctx, cfg)
	})
	c.Short, c.Long = "Run a pod's node, and let it found or join the cluster", kubernetesStartHelp
	return c
}

// hook completes a command that calls run with a context that ends after --wait, and prints result if it succeeds.
func (k *kubernetesCommands) hook(c *cobra.Command, result string, run func(context.Context, *kube.Release) error) *cobra.Command {
	var limit time.Duration
	c.Flags().DurationVar(&limit, "wait", 4*time.Minute, "maximum time to wait")
	c.Args = cli.ArgsBetween(0, 0)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if limit <= 0 {
			return cli.Usagef("4m is the default", "--wait must be positive")
		}
		r, done, err := k.openRelease(slog.New(slog.NewTextHandler(k.Err, nil)))
		if err != nil {
			return err
		}
		defer done()
		ctx, cancel := context.WithTimeout(c.Context(), limit)
		defer cancel()
		switch err := run(ctx, r); {
		case errors.Is(err, kube.ErrRefused):
			return cli.Failf(cli.ExitConflict, "", "%w", err)
		case errors.Is(err, kube.ErrTimeout):
			return cli.Failf(cli.ExitUnavailable, "", "%w", err)
		case err != nil:
			return err
		}
		return k.Result(cli.Object{"release": k.release}, "%s\n", result)
	}
	return c
}

// sizedHook is like hook, for a command with the flag --pods.
func (k *kubernetesCommands) sizedHook(
	c *cobra.Command, result string, run func(context.Context, *kube.Release, kube.Size) error,
) *cobra.Command {
	var size map[string]int
	c.Flags().StringToIntVar(&size, "pods", nil, "wanted number of pods of each StatefulSet, such as vipkv=3,vipkv-vip=3")
	c.PreRunE = func(*cobra.Command, []string) error {
		if k.release != "" && size[k.release] < 1 {
			return cli.Usagef("--pods "+k.release+"=3", "--pods has no pod for the StatefulSet %s", k.release)
		}
		return nil
	}
	return k.hook(c, result, func(ctx context.Context, r *kube.Release) error { return run(ctx, r, size) })
}

func (k *kubernetesCommands) awaitStop() *cobra.Command {
	var locator nodeLocator
	c := &cobra.Command{Use: "await-stop --data DIR", Short: "Wait until this pod's node can stop", Long: kubernetesStopHelp}
	locator.register(c)
	return k.hook(c, "the node can stop", func(ctx context.Context, r *kube.Release) error {
		_, dir, err := locator.find()
		if err != nil {
			return err
		}
		member, err := dir.Member()
		if err != nil || member == nil {
			return err
		}
		pod, err := os.Hostname()
		if err != nil {
			return err
		}
		return r.AwaitStop(ctx, pod, uint64(member.Member.Node))
	})
}

func (k *kubernetesCommands) prepare() *cobra.Command {
	var own string
	c := &cobra.Command{Use: "prepare --pods SET=N,...", Short: "Prepare an install or an upgrade", Long: kubernetesPrepareHelp}
	c.Flags().StringVar(&own, "keyfile-secret", "", "your own Secret with the keyfile (default: create RELEASE-keyfile)")
	return k.sizedHook(c, "the release can be changed", func(ctx context.Context, r *kube.Release, size kube.Size) error {
		if own != "" {
			return r.Prepare(ctx, kube.Keyfile{Secret: own}, size)
		}
		return r.Prepare(ctx, kube.Keyfile{Secret: r.Name + "-keyfile", Create: true}, size)
	})
}

func (k *kubernetesCommands) finish() *cobra.Command {
	c := &cobra.Command{Use: "finish --pods SET=N,...", Short: "Remove the nodes and volume claims that a scale-down has emptied"}
	return k.sizedHook(c, "no node is left to remove", func(ctx context.Context, r *kube.Release, size kube.Size) error {
		return r.Finish(ctx, size)
	})
}
