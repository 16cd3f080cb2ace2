package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/cmd/bench/age"
	"github.com/vipkv/vipkv/cmd/bench/chat"
)

const (
	manifestFile = "bench.json" // in the directory of a system's kept data
	// loadSettleTimeout bounds the wait for the compactions that a load leaves behind.
	loadSettleTimeout = 5 * time.Minute
)

// manifest describes the data of a system, and holds what the bench needs to reopen it.
type manifest struct {
	Contents    contents           `json:"contents"`
	Note        string             `json:"note"` // about the configuration, for the report
	LoadSeconds float64            `json:"load_seconds"`
	Tenants     []chat.VIPKVTenant `json:"tenants,omitempty"`
}

// contents is what must be equal for a run to use kept data.
type contents struct {
	chat.Size
	TextsDigest string `json:"texts_digest"`
	Ranges      int    `json:"ranges,omitempty"` // of VIPKV, before the load
}

func (c contents) String() string {
	text := fmt.Sprintf("-tenants %d -conversations %d -history %d", c.Tenants, c.Conversations, c.History)
	if c.Ranges > 0 {
		text += fmt.Sprint(" -ranges ", c.Ranges)
	}
	return text + " and the texts " + c.TextsDigest
}

// open starts the servers with the history in them. If keep is not empty and the system can be reopened, they start from
// a copy of the data in keep. If that data does not exist yet, open loads it first.
func (s *chatServers) open(ctx context.Context, keep string) error {
	if keep == "" && (s.subkeyAge > 0 || s.slow != nil) { // only stopped nodes can be aged or moved, and two systems may share a load
		keep = filepath.Join(filepath.Dir(s.dir), "kept")
		if err := os.MkdirAll(keep, 0o700); err != nil {
			return err
		}
	}
	if keep == "" {
		return s.load(ctx)
	}
	kept := filepath.Join(keep, s.keptAs)
	_, err := os.Stat(kept)
	if errors.Is(err, fs.ErrNotExist) {
		err = s.loadAndKeep(ctx, kept)
	}
	if err != nil {
		return err
	}
	began := time.Now()
	if s.manifest, err = readManifest(kept, s.Contents); err != nil {
		return err
	}
	if err := copyTree(ctx, kept, s.dir); err != nil {
		return err
	}
	if err := s.ageData(ctx); err != nil {
		return fmt.Errorf("age the data: %w", err)
	}
	if err := s.moveToSlowDisks(ctx); err != nil {
		return fmt.Errorf("move the data to slow disks: %w", err)
	}
	s.isLoaded = true
	if err := s.start(ctx, s); err != nil {
		return err
	}
	fmt.Printf("%s: started from a copy of %s in %.0f s\n", s.title, kept, time.Since(began).Seconds())
	return nil
}

// ageData gives the data of a stopped VIPKV the subkeys of a year.
func (s *chatServers) ageData(ctx context.Context) error {
	if s.subkeyAge == 0 {
		return nil
	}
	c := age.Config{Keyfile: filepath.Join(s.dir, "keyfile"), Stores: s.nodeDirs(), Length: s.data.StreamLength, SubkeyAge: s.subkeyAge}
	for _, t := range s.Tenants {
		c.Tenants = append(c.Tenants, t.ID)
	}
	defer showProgress(func() string { return s.title + ": encrypting the history again" })()
	r, err := age.Rewrite(ctx, c)
	if err == nil && r.Records != s.data.Messages {
		err = fmt.Errorf("found %d of %d messages", r.Records, s.data.Messages)
	}
	s.result.Subkeys = r.Subkeys
	return err
}

// readManifest reads the manifest of the kept data in dir. It fails unless the data has the wanted contents.
func readManifest(dir string, want contents) (m manifest, err error) {
	if err := readJSON(filepath.Join(dir, manifestFile), &m); err != nil {
		return m, fmt.Errorf("-keep: %w; remove %s, or choose another directory", err, dir)
	}
	if m.Contents != want {
		return m, fmt.Errorf("-keep: %s was loaded with %s, but this run has %s: use the same flags, or another directory", dir, m.Contents, want)
	}
	return m, nil
}

// load starts empty servers, loads the history, and waits until they are idle.
func (s *chatServers) load(ctx context.Context) error {
	fmt.Printf("%s: starting\n", s.title)
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		return err
	}
	if err := s.start(ctx, s); err != nil {
		return err
	}
	var loaded atomic.Int64
	began := time.Now()
	stop := showProgress(func() string {
		return fmt.Sprintf("%s: loaded %d of %d messages", s.title, loaded.Load(), s.data.Messages)
	})
	err := chat.Load(ctx, s.store, s.data, func(n int) { loaded.Add(int64(n)) })
	if stop(); err != nil {
		return err
	}
	s.isLoaded, s.LoadSeconds = true, time.Since(began).Seconds()
	fmt.Printf("%s: loaded in %.0f s\n", s.title, s.LoadSeconds)
	return settle(ctx, meter{servers: s.pids, forks: s.forks}, loadSettleTimeout)
}

// loadAndKeep loads the history, shuts the servers down, and moves their files to kept. An interrupted call leaves no
// directory of that name.
func (s *chatServers) loadAndKeep(ctx context.Context, kept string) error {
	if err := s.load(ctx); err != nil {
		return err
	}
	if err := s.shutDown(); err != nil {
		return err
	}
	partial := kept + ".partial"
	if err := errors.Join(writeJSON(filepath.Join(s.dir, manifestFile), s.manifest), os.RemoveAll(partial)); err != nil {
		return err
	}
	if err := copyTree(ctx, s.dir, partial); err != nil {
		return err
	}
	syncFileSystem(partial)
	return errors.Join(os.Rename(partial, kept), os.RemoveAll(s.dir))
}

// copyTree copies a directory with its owners and permissions, which PostgreSQL checks. to must not exist, unless from ends in "/.".
func copyTree(ctx context.Context, from, to string) error {
	if out, err := exec.CommandContext(ctx, "cp", "-a", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w: %s", from, err, out)
	}
	return nil
}
