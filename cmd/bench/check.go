package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	checkKey         = keyPrefix + "check" // the key that the checks write and read
	checkRounds      = 100                 // number of writes in a check
	plaintextWait    = time.Second         // how long a client without TLS waits for an answer
	leaseDurationMax = 2 * time.Second     // a leader that is cut off answers reads at most this long
	readTimeout      = 2 * time.Second     // timeout of a read that may get no answer
	recoverWithin    = time.Minute         // how long reads may fail after paused nodes are resumed
)

// checkGuarantees runs the checks that apply to both VIPKV and etcd. It fails unless the cluster encrypts its
// connections, requires credentials, syncs each write on a quorum, and answers reads with the newest value. Without
// these checks, a system could win the comparison by giving weaker guarantees.
func (c *cluster) checkGuarantees(ctx context.Context) error {
	for _, check := range []func(context.Context) error{
		c.refusesPlaintext, c.refusesAnonymous, c.syncsOnQuorum, c.readsNewest, c.readsNeedQuorum,
	} {
		if err := check(ctx); err != nil {
			return fmt.Errorf("check %s: %w", c.name, err)
		}
	}
	return nil
}

// refusesPlaintext fails if a client port or a peer port answers a request without TLS.
func (c *cluster) refusesPlaintext(ctx context.Context) error {
	for _, addr := range slices.Concat(c.clients, c.peers) {
		answer, err := plaintextAnswer(ctx, addr)
		if err != nil {
			return err
		}
		const alert = 0x15 // the first byte of a TLS alert
		if len(answer) > 0 && answer[0] != alert {
			return fmt.Errorf("%s answers a client without TLS: %q", addr, answer)
		}
	}
	return nil
}

// plaintextAnswer opens an HTTP/2 connection without TLS, and returns the first bytes of the server's answer. The
// result is empty if the server closes the connection or sends nothing within plaintextWait.
func plaintextAnswer(ctx context.Context, addr string) ([]byte, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	emptySettingsFrame := "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	preface := "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + emptySettingsFrame
	if _, err := io.WriteString(conn, preface); err != nil {
		return nil, err
	}
	if err := conn.SetReadDeadline(time.Now().Add(plaintextWait)); err != nil {
		return nil, err
	}
	answer := make([]byte, 32)
	n, _ := conn.Read(answer) // an error means that the server has not answered
	return answer[:n], nil
}

// refusesAnonymous fails unless a client without credentials gets the expected error.
func (c *cluster) refusesAnonymous(ctx context.Context) error {
	s, err := c.anonymous(ctx)
	if err != nil {
		return err
	}
	defer s.Close()
	switch _, err := s.Get(ctx, checkKey); {
	case err == nil:
		return errors.New("a client without credentials can read")
	case !strings.Contains(err.Error(), c.refusalText):
		return fmt.Errorf("a client without credentials gets %w, not %q", err, c.refusalText)
	}
	return nil
}

// syncsOnQuorum checks that each write is synced on a quorum. It writes values one at a time, so that no two writes can
// share a sync. Each write must then cause at least two syncs of nodes' logs, and at least one flush of the block
// device.
func (c *cluster) syncsOnQuorum(ctx context.Context) error {
	dir := filepath.Dir(c.data[0])
	flushesCounted, err := countsFlushes(dir)
	if err != nil {
		return err
	}
	before, err := c.sumMetric(ctx, c.syncMetric+"_count")
	if err != nil {
		return err
	}
	_, flushesBefore := deviceWrites(dir)
	for i := range checkRounds {
		if err := c.stores[0].Put(ctx, checkKey, []byte{byte(i)}); err != nil {
			return err
		}
	}
	_, flushesAfter := deviceWrites(dir)
	flushes := flushesAfter - flushesBefore
	after, err := c.sumMetric(ctx, c.syncMetric+"_count")
	switch {
	case err != nil:
		return err
	case after-before < 2*checkRounds:
		return fmt.Errorf("%d writes caused only %d log syncs", checkRounds, after-before)
	case flushesCounted && flushes < checkRounds:
		return fmt.Errorf("%d writes caused only %d flushes of the device", checkRounds, flushes)
	}
	return nil
}

// countsFlushes reports whether the kernel counts the flushes of dir's device.
func countsFlushes(dir string) (bool, error) {
	f, err := os.CreateTemp(dir, "flush")
	if err != nil {
		return false, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	_, before := deviceWrites(dir)
	for range checkRounds {
		if _, err := f.WriteString("x"); err != nil {
			return false, err
		}
		if err := f.Sync(); err != nil {
			return false, err
		}
	}
	_, after := deviceWrites(dir)
	return after-before >= checkRounds, nil
}

// sumMetric adds up a metric over all nodes.
func (c *cluster) sumMetric(ctx context.Context, metric string) (int, error) {
	sum, err := measure.Metric(ctx, metric, c.metrics...)
	return int(sum), err
}

// readsNewest writes values through one client and reads each through another. It fails if a read is stale.
func (c *cluster) readsNewest(ctx context.Context) error {
	for i := range checkRounds {
		want := strconv.Itoa(i)
		if err := c.stores[i%connections].Put(ctx, checkKey, []byte(want)); err != nil {
			return err
		}
		have, err := c.stores[(i+1)%connections].Get(ctx, checkKey)
		if err != nil {
			return fmt.Errorf("read after the write of %s: %w", want, err)
		}
		if string(have) != want {
			return fmt.Errorf("after the write of %s, a read returned %q", want, have)
		}
	}
	return nil
}

// checkVIPKV runs the checks that apply to VIPKV only: values are encrypted on the disk, and each range has three
// replicas.
func (b *bench) checkVIPKV(ctx context.Context) error {
	ranges, err := b.nodes.Ranges(ctx)
	if err != nil {
		return err
	}
	for _, r := range ranges {
		if len(r.Replicas) != 3 {
			return fmt.Errorf("check VIPKV: range %d has %d replicas", r.Id, len(r.Replicas))
		}
	}
	if err := b.checkEncryption(ctx); err != nil {
		return fmt.Errorf("check VIPKV: %w", err)
	}
	return b.nodes.WaitHealthy(ctx, b.nodes.Len())
}

// checkEncryption writes a value to both systems and searches their files for it. The value must not be in the files of
// VIPKV. To show that the search works, the value must be in the files of the baseline, which does not encrypt.
func (b *bench) checkEncryption(ctx context.Context) error {
	canary := make([]byte, 32)
	_, _ = rand.Read(canary) // never fails
	for _, s := range []*cluster{b.vipkv, b.baseline} {
		if err := s.stores[0].Put(ctx, checkKey, canary); err != nil {
			return err
		}
		where, err := findFile(os.DirFS, s.data, canary)
		switch {
		case err != nil:
			return err
		case s == b.vipkv && where != "":
			return fmt.Errorf("a value is not encrypted in %s", where)
		case s == b.baseline && where == "":
			return fmt.Errorf("cannot check encryption: the test value was not found even in "+
				"the unencrypted files of %s", s.name)
		}
	}
	return nil
}

// findFile returns the path of a file under dirs that contains text, or "". openDir is os.DirFS, except in tests.
func findFile(openDir func(string) fs.FS, dirs []string, text []byte) (where string, err error) {
	for _, dir := range dirs {
		files := openDir(dir)
		err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
			var content []byte
			if err == nil && d.Type().IsRegular() {
				content, err = fs.ReadFile(files, name)
			}
			if bytes.Contains(content, text) {
				where = filepath.Join(dir, name)
			}
			if name != "." && errors.Is(err, fs.ErrNotExist) {
				return nil // the node has removed the file meanwhile
			}
			return err
		})
		if err != nil {
			return "", fmt.Errorf("search %s: %w", dir, err)
		}
	}
	return where, nil
}

// readsNeedQuorum checks that a node without a quorum answers no reads. Such a node cannot know whether the other nodes
// have newer values. For each node in turn, the check pauses the other two nodes and tries to read.
func (c *cluster) readsNeedQuorum(ctx context.Context) error {
	for i := range c.pids {
		s, err := c.openAt(ctx, c.clients[i])
		if err != nil {
			return fmt.Errorf("open a client of node %d: %w", i+1, err)
		}
		// Make sure that the client works. A broken client would pass the check below.
		if _, err := s.Get(ctx, checkKey); err != nil {
			return errors.Join(fmt.Errorf("read from node %d: %w", i+1, err), s.Close())
		}
		others := slices.Delete(slices.Clone(c.pids), i, i+1)
		err = errors.Join(
			signalAll(others, syscall.SIGSTOP), readsNothing(ctx, s), signalAll(others, syscall.SIGCONT))
		_ = s.Close() // an error here does not affect the check
		if err != nil {
			return fmt.Errorf("while only node %d runs: %w", i+1, err)
		}
		if err := c.awaitReads(ctx); err != nil {
			return err
		}
	}
	return nil
}

// signalAll sends a signal to processes.
func signalAll(pids []int, s syscall.Signal) (err error) {
	for _, pid := range pids {
		err = errors.Join(err, syscall.Kill(pid, s))
	}
	return err
}

// readsNothing waits until all leases have ended, and fails if a read then succeeds.
func readsNothing(ctx context.Context, s store) error {
	if err := (wait.Real{}).Sleep(ctx, leaseDurationMax); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if value, err := s.Get(ctx, checkKey); err == nil {
		return fmt.Errorf("a read returned %q", value)
	}
	return nil
}

// awaitReads waits until each client can read again.
func (c *cluster) awaitReads(ctx context.Context) error {
	for _, s := range c.stores {
		err := observe.WaitFor(ctx, recoverWithin, "reads work again", func() (string, error) {
			ctx, cancel := context.WithTimeout(ctx, readTimeout)
			defer cancel()
			if _, err := s.Get(ctx, checkKey); err != nil {
				return err.Error(), nil
			}
			return "", nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
