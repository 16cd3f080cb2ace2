package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
)

// readyTimeout is how long a started node may take until it serves.
const readyTimeout = 5 * time.Minute

// unmount restarts a node with --init while its disk is not mounted, so that it finds an empty directory. In
// production, this happens if a mount fails and the operator has never removed --init from the command line. The
// fault is effective if the node then runs as a member of another cluster, or logs that it waits for its disk.
func unmount(_ context.Context, in *injection) error {
	n, d := in.node, in.disk
	if err := in.c.Kill(n); err != nil {
		return err
	}
	original, err := in.c.Identity(n).Member()
	if err != nil {
		return err
	}
	if err := d.Unmount(); err != nil {
		return err
	}
	if err := in.c.Launch(n, "--init"); err != nil {
		return err
	}
	err = in.holdForEffect(func() error {
		id, err := in.c.Identity(n).Member()
		if id != nil {
			foreign := id.Member.Cluster != original.Member.Cluster
			in.setEffect(foreign, "without its disk: ran as %v", id.Member)
			return err
		}
		recent, logErr := proc.Tail(in.c.Log(n), 64<<10)
		in.setEffect(strings.Contains(recent, "has made a cluster before"), "it waited for its disk")
		return errors.Join(err, logErr)
	})
	return errors.Join(err, in.c.Kill(n), d.Remount())
}

// twin runs a second process on a copy of a node's directories. The cluster refuses whichever process starts second,
// and that should be the copy. So twin starts the copy only after the original serves.
func twin(ctx context.Context, in *injection) error {
	n := in.node
	if err := cmp.Or(in.c.Kill(n), in.c.CopyNode(n), in.c.Start(n)); err != nil {
		return err
	}
	label := fmt.Sprintf("wait until node %d serves", n)
	err := observe.WaitFor(ctx, readyTimeout, label, func() (string, error) {
		reason, err := proc.NotReadyReason(ctx, http.DefaultTransport, in.c.HTTP(n))
		if err != nil {
			reason = err.Error()
		}
		return reason, nil
	})
	if err != nil {
		return err
	}
	second, err := in.c.NewTwin(n)
	if err != nil {
		return err
	}
	err = in.holdForEffect(func() error {
		reason, err := proc.NotReadyReason(ctx, http.DefaultTransport, second.HTTP)
		// Other reasons, such as "the node is starting", do not show that the cluster has refused the process.
		refused := strings.Contains(reason, "another process")
		in.setEffect(refused, "the second process waits: %s", cmp.Or(reason, fmt.Sprint(err)))
		return nil // ignore err: the second process may not be listening yet
	})
	return errors.Join(err, second.Close())
}
