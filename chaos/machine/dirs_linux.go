package machine

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
)

// servesWithin is how long a started node may take until it serves.
const servesWithin = 5 * time.Minute

// dirFaults start nodes on wrong directories.
func dirFaults() []Fault {
	return []Fault{
		{Name: "unmount", Minority: true, Ends: true, aim: leader, hurt: unmount,
			Text: "the node that leads most ranges starts without its disk and is told to make a new " +
				"cluster"},
		{Name: "twin", Minority: true, Ends: true, aim: leader, hurt: twin,
			Text: "a second process runs on a copy of the directories of the node that leads most ranges"},
	}
}

// unmount restarts a node with --init while its disk is not mounted, so that it finds an empty directory. This happens
// to an operator who has left --init in the command line since the cluster was created.
func unmount(_ context.Context, h *hurt) error {
	n, d := h.node(), h.box().disk
	if err := h.c.Kill(n); err != nil {
		return err
	}
	own, err := h.c.Identity(n).Member()
	if err != nil {
		return err
	}
	if err := d.Detach(); err != nil {
		return err
	}
	if err := h.c.Launch(n, "--init"); err != nil {
		return err
	}
	h.mendAfter(func() (bool, string, error) {
		id, err := h.c.Identity(n).Member()
		if err != nil {
			return false, "", err
		}
		if id == nil {
			said, err := proc.Tail(h.c.Log(n), 64<<10)
			return strings.Contains(said, "has made a cluster before"), "it waited for its disk", err
		}
		return id.Member.Cluster != own.Member.Cluster,
			fmt.Sprintf("without its disk, the node ran as %v", id.Member), nil
	}, func() error { return errors.Join(h.c.Kill(n), d.Attach()) })
	return nil
}

// twin runs a second process on a copy of a node's directories. It starts the copy only after the original serves,
// because the cluster refuses whichever process starts second.
func twin(ctx context.Context, h *hurt) error {
	n := h.node()
	if err := h.c.Kill(n); err != nil {
		return err
	}
	if err := h.c.CopyNode(n); err != nil {
		return err
	}
	if err := h.c.Start(n); err != nil {
		return err
	}
	what := fmt.Sprintf("node %d serves", n)
	err := observe.WaitFor(ctx, servesWithin, what, func() (string, error) {
		reason, err := proc.Waits(ctx, http.DefaultTransport, h.c.HTTP(n))
		if err != nil {
			reason = err.Error()
		}
		return reason, nil
	})
	if err != nil {
		return err
	}
	second, err := h.c.NewTwin(n)
	if err != nil {
		return err
	}
	h.mendAfter(func() (bool, string, error) {
		reason, err := proc.Waits(ctx, http.DefaultTransport, second.HTTP)
		if err != nil { // it may not listen yet
			return false, err.Error(), nil
		}
		return reason != "", "the second process waits: " + reason, nil
	}, second.Close)
	return nil
}
