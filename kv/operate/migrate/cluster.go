package migrate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup/restore/load"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	patience  = 2 * time.Minute // for a call with its retries, also while the old nodes start
	pageItems = 10_000
)

var errNodeEnded = errors.New("an old node has ended")

// cluster is the old binary, running on the copies.
type cluster struct {
	conn   *grpc.ClientConn
	cancel context.CancelCauseFunc
	nodes  sync.WaitGroup
}

// startCluster starts the nodes. The returned context ends when one of them does. The caller must call stop.
func startCluster(ctx context.Context, cfg Config, copies *copies) (context.Context, *cluster, error) {
	conn, err := grpc.NewClient("passthrough:///"+copies.nodes[0].client, grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20)))
	if err != nil {
		return nil, nil, err
	}
	c := &cluster{conn: conn}
	ctx, c.cancel = context.WithCancelCause(ctx)
	for i, n := range copies.nodes {
		c.nodes.Go(func() {
			c.cancel(fmt.Errorf("%w, on the copy of %s: %w", errNodeEnded, cfg.Dirs[i], runNode(ctx, cfg, n)))
		})
	}
	return ctx, c, nil
}

// runNode runs a node until ctx ends. It returns the reason for the node's end, with the end of its log.
func runNode(ctx context.Context, cfg Config, n *node) error {
	log, err := os.Create(n.dir + ".log")
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, cfg.Binary, "start", "--data", n.dir, "--keyfile", cfg.Keyfile, "--log-level", "error",
		"--listen", n.client, "--listen-peer", n.peer, "--listen-http", "127.0.0.1:0", "--set", "lost-after=8760h")
	cmd.Stderr, cmd.SysProcAttr = log, cfg.Attributes
	err = cmd.Run()
	text, _ := os.ReadFile(log.Name()) // err is reported also without the log
	return fmt.Errorf("%v\n%s", err, text[max(0, len(text)-1000):])
}

func (c *cluster) stop() {
	_ = c.conn.Close() // only frees it
	c.cancel(nil)
	c.nodes.Wait()
}

// call calls the old API, and tries again while the cluster is not available.
func call[Req, Res any](
	ctx context.Context, credential string, method func(context.Context, Req, ...grpc.CallOption) (Res, error), req Req,
) (Res, error) {
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+credential), patience)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, 15*time.Second)
		res, err := method(attempt, req)
		cancel()
		switch status.Code(err) {
		case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Aborted, codes.Unknown:
			if (wait.Real{}).Sleep(ctx, 200*time.Millisecond) != nil {
				return res, fmt.Errorf("the old cluster does not answer; give the directories of all its nodes: %w", err)
			}
		default:
			return res, err
		}
	}
}

func (c *cluster) copyKeys(ctx context.Context, credential string, l *load.Loader) error {
	for req := (&vipkvpb.ScanRequest{Limit: pageItems}); ; {
		page, err := call(ctx, credential, vipkvpb.NewKVClient(c.conn).Scan, req)
		if err != nil {
			return err
		}
		for _, item := range page.Items {
			if err := l.Key(item); err != nil {
				return err
			}
		}
		if req.ResumeToken = page.ResumeToken; len(req.ResumeToken) == 0 {
			return nil
		}
	}
}

// copyStream copies a stream, if it exists. The loader compares the records with the numbers in the head.
func (c *cluster) copyStream(ctx context.Context, credential string, name []byte, l *load.Loader) error {
	streams := vipkvpb.NewStreamsClient(c.conn)
	head, err := call(ctx, credential, streams.Head, &vipkvpb.HeadRequest{Stream: name})
	if err != nil || !head.Exists {
		return err
	}
	for after := head.FloorSeq - 1; after < head.LastSeq; {
		page, err := call(ctx, credential, streams.Read, &vipkvpb.ReadRequest{Stream: name, AfterSeq: after, Limit: pageItems})
		if err != nil {
			return err
		}
		if len(page.Records) == 0 {
			return fmt.Errorf("records %d to %d are missing", after+1, head.LastSeq)
		}
		for _, rec := range page.Records {
			if err := l.Record(name, rec); err != nil {
				return err
			}
			after = rec.Seq
		}
	}
	return l.Head(name, &vipkvpb.HeadResponse{FloorSeq: head.FloorSeq, LastSeq: head.LastSeq, LastVersion: head.LastVersion})
}
