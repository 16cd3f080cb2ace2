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
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	checkKey      = prefix + "check"
	checkRounds   = 100
	plaintextWait = time.Second     // how long a client without TLS waits for an answer
	leaseEnds     = 2 * time.Second // a leader that is cut off stops answering reads within this time
	readWait      = 2 * time.Second
	recoverWithin = time.Minute
)

// checkGuarantees runs the checks that apply to both VIPKV and etcd. It fails unless the cluster encrypts its
// connections, requires credentials, syncs each write on a quorum, and answers reads with the newest value. Otherwise
// the comparison would reward a weaker default.
func (c *cluster) checkGuarantees(ctx context.Context) error {
	for _, check := range []func(context.Context) error{
		c.refusesPlaintext, c.refusesStrangers, c.syncsOnQuorum, c.readsNewest, c.readsNeedQuorum,
	} {
		if err := check(ctx); err != nil {
			return fmt.Errorf("check %s: %w", c.name, err)
		}
	}
	return nil
}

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

// plaintextAnswer returns the beginning of what a server answers to HTTP/2 without TLS. It returns nothing if the
// server closes the connection or waits for more.
func plaintextAnswer(ctx context.Context, addr string) ([]byte, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	noSettings := "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	if _, err := io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"+noSettings); err != nil {
		return nil, err
	}
	if err := conn.SetReadDeadline(time.Now().Add(plaintextWait)); err != nil {
		return nil, err
	}
	answer := make([]byte, 32)
	n, _ := conn.Read(answer) // an error means that the server has not answered
	return answer[:n], nil
}

func (c *cluster) refusesStrangers(ctx context.Context) error {
	s, err := c.anonymous(ctx)
	if err != nil {
		return err
	}
	defer s.Close()
	switch _, err := s.Get(ctx, checkKey); {
	case err == nil:
		return errors.New("a client without credentials can read")
	case !strings.Contains(err.Error(), c.refusal):
		return fmt.Errorf("a client without credentials gets %w, not %q", err, c.refusal)
	}
	return nil
}

// syncsOnQuorum writes one value after the other. Each value must be durable in two logs before the next write begins.
// So there must be at least two log syncs and one flush of the device for each write.
func (c *cluster) syncsOnQuorum(ctx context.Context) error {
	dir := filepath.Dir(c.data[0])
	counts, err := countsFlushes(dir)
	if err != nil {
		return err
	}
	before, err := c.sum(ctx, c.syncs+"_count")
	if err != nil {
		return err
	}
	_, flushesBefore := deviceWrites(dir)
	for i := range checkRounds {
		if err := c.stores[0].Put(ctx, checkKey, []byte{byte(i)}); err != nil {
			return err
		}
	}
	_, flushes := deviceWrites(dir)
	after, err := c.sum(ctx, c.syncs+"_count")
	switch flushes -= flushesBefore; {
	case err != nil:
		return err
	case after-before < 2*checkRounds:
		return fmt.Errorf("%d writes made %d syncs of logs", checkRounds, after-before)
	case counts && flushes < checkRounds:
		return fmt.Errorf("%d writes made %d flushes of the device", checkRounds, flushes)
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

// sum adds up a metric over all nodes.
func (c *cluster) sum(ctx context.Context, metric string) (sum int, err error) {
	for _, url := range c.metrics {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return 0, err
		}
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			return 0, err
		}
		text, err := io.ReadAll(answer.Body)
		_ = answer.Body.Close() // it was read
		if err != nil {
			return 0, fmt.Errorf("read %s: %w", url, err)
		}
		_, rest, found := strings.Cut(string(text), "\n"+metric+" ")
		if !found {
			return 0, fmt.Errorf("%s has no %s", url, metric)
		}
		sum += int(number(rest))
	}
	return sum, nil
}

// readsNewest reads each value through a client other than its writer, and fails if the value is stale.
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
// replicas. The parameter other is the system that VIPKV is compared with.
func checkVIPKV(ctx context.Context, c, other *cluster, nodes *proc.Cluster) error {
	ranges, err := nodes.Ranges(ctx)
	if err != nil {
		return err
	}
	for _, r := range ranges {
		if len(r.Replicas) != 3 {
			return fmt.Errorf("check VIPKV: range %d has %d replicas", r.Id, len(r.Replicas))
		}
	}
	if err := checkEncryption(ctx, c, other); err != nil {
		return fmt.Errorf("check VIPKV: %w", err)
	}
	return nodes.WaitHealthy(ctx, nodes.Len())
}

// checkEncryption writes a value to both systems and searches their files for it. The value must not be in the files of
// c. It must be in those of the other system, which does not encrypt: that shows that the search works.
func checkEncryption(ctx context.Context, c, other *cluster) error {
	canary := make([]byte, 32)
	_, _ = rand.Read(canary) // never fails
	for _, s := range []*cluster{c, other} {
		if err := s.stores[0].Put(ctx, checkKey, canary); err != nil {
			return err
		}
		where, err := find(os.DirFS, s.data, canary)
		switch {
		case err != nil:
			return err
		case s == c && where != "":
			return fmt.Errorf("a value is not encrypted in %s", where)
		case s == other && where == "":
			return fmt.Errorf("cannot check encryption: the test value was not found even in "+
				"the unencrypted files of %s", s.name)
		}
	}
	return nil
}

// find returns a file that contains text, or "". openDir is os.DirFS, except in tests.
func find(openDir func(string) fs.FS, dirs []string, text []byte) (where string, err error) {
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

// readsNeedQuorum pauses two of the three nodes at a time. The third one must not answer reads, because it cannot know
// whether the others have newer values.
func (c *cluster) readsNeedQuorum(ctx context.Context) error {
	for i := range c.pids {
		s, err := c.openAt(ctx, c.clients[i])
		if err != nil {
			return fmt.Errorf("open a client of node %d: %w", i+1, err)
		}
		if _, err := s.Get(ctx, checkKey); err != nil { // a client that never reads would pass the check
			return errors.Join(fmt.Errorf("read from node %d: %w", i+1, err), s.Close())
		}
		others := slices.Delete(slices.Clone(c.pids), i, i+1)
		err = errors.Join(
			tell(others, syscall.SIGSTOP), readsNothing(ctx, s), tell(others, syscall.SIGCONT))
		_ = s.Close() // the result of the check does not depend on it
		if err != nil {
			return fmt.Errorf("while only node %d runs: %w", i+1, err)
		}
		if err := c.recover(ctx); err != nil {
			return err
		}
	}
	return nil
}

// tell sends a signal to processes.
func tell(pids []int, s syscall.Signal) (err error) {
	for _, pid := range pids {
		err = errors.Join(err, syscall.Kill(pid, s))
	}
	return err
}

// readsNothing waits until all leases have ended, and fails if a read then succeeds.
func readsNothing(ctx context.Context, s store) error {
	if err := (wait.Real{}).Sleep(ctx, leaseEnds); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, readWait)
	defer cancel()
	if value, err := s.Get(ctx, checkKey); err == nil {
		return fmt.Errorf("a read returned %q", value)
	}
	return nil
}

// recover waits until each client can read.
func (c *cluster) recover(ctx context.Context) error {
	for _, s := range c.stores {
		err := observe.WaitFor(ctx, recoverWithin, "reads work again", func() (string, error) {
			ctx, cancel := context.WithTimeout(ctx, readWait)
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
