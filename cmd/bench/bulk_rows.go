package main

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/cmd/bench/chat"
	"github.com/vipkv/vipkv/kv/client"
)

// This file says what each row of -bulk does on VIPKV.

const (
	distantRoundTrip = 30 * time.Millisecond
	bulkChatRate     = 100 // sends a second
	bulkChatAlone    = 10 * time.Second
)

// bulkBuild measures one binary. Each restores its own backups.
type bulkBuild struct {
	*bulkBench
	name, binary string
}

// bulkSource is the backup of a tenant.
type bulkSource struct{ backup, keyfile, digest string }

// bulkStep is some work on a cluster.
type bulkStep func(*bulkCluster, context.Context) error

func (b bulkBuild) measureRows(ctx context.Context) error {
	var messages, values, large bulkSource
	restore, backUp, keep := (*bulkCluster).restore, (*bulkCluster).backUpAgain, (*bulkCluster).makeSource
	wants, wantsLarge := b.bulk.wants, b.bulk.wants("large") && b.name == chatSubject
	for _, row := range []struct {
		wanted bool
		bulkSetting
		steps []bulkStep
	}{
		{wants("idle"), bulkSetting{title: onIdle, size: 3, source: &messages},
			[]bulkStep{(*bulkCluster).importMessages, keep, restore, (*bulkCluster).clone}},
		{wants("existing"), bulkSetting{title: onIdle, size: 3, source: new(bulkSource)}, []bulkStep{(*bulkCluster).importIntoTenant}},
		{wants("slack"), bulkSetting{title: onIdle, size: 3, source: new(bulkSource)}, []bulkStep{(*bulkCluster).importSlack}},
		{!wants("idle") && wants("capped-3", "capped-6", "distant"), bulkSetting{size: 1, source: &messages}, []bulkStep{(*bulkCluster).importMessages, keep}},
		{wants("capped-3"), bulkSetting{title: onThreeCapped, size: 3, source: &messages, capped: true}, []bulkStep{restore, backUp}},
		{wants("capped-6"), bulkSetting{title: onSixCapped, size: 6, source: &messages, capped: true},
			[]bulkStep{restore, backUp, (*bulkCluster).backUpByBase}},
		{wants("distant"), bulkSetting{title: onDistant, size: 3, source: &messages, distant: true}, []bulkStep{restore}},
		{wants("chat"), bulkSetting{size: 1, source: &values}, []bulkStep{appendValues(b.bulk.valuesMB), keep}},
		{wants("chat"), bulkSetting{title: besideChat, size: 3, source: &values}, []bulkStep{(*bulkCluster).restoreBesideChat}},
		{wantsLarge, bulkSetting{size: 1, source: &large}, []bulkStep{appendValues(b.bulk.largeMB), keep}},
		{wantsLarge, bulkSetting{title: largeOnThree, size: 3, source: &large, capped: true}, []bulkStep{restore, backUp}},
		{wantsLarge, bulkSetting{title: largeOnSix, size: 6, source: &large, capped: true}, []bulkStep{restore, backUp}},
	} {
		if !row.wanted {
			continue
		}
		if err := b.onCluster(ctx, row.bulkSetting, row.steps); err != nil {
			return err
		}
	}
	return nil
}

func (c *bulkCluster) importMessages(ctx context.Context) error { return c.importAs(ctx, opImport) }

func (c *bulkCluster) importAs(ctx context.Context, operation string) error {
	f, err := os.Create(filepath.Join(c.home, "messages.jsonl"))
	if err != nil {
		return err
	}
	if err := errors.Join(c.data.WriteForImport(f, tenant), f.Close()); err != nil {
		return err
	}
	return c.timed(ctx, operation, c.binary, "import", "--file", f.Name(), "--credentials", filepath.Join(c.home, "credentials.json"), "--members")
}

func (c *bulkCluster) importSlack(ctx context.Context) error {
	f, err := os.Create(filepath.Join(c.home, "slack.zip"))
	if err != nil {
		return err
	}
	if err := errors.Join(c.data.WriteSlackExport(f), f.Close()); err != nil {
		return err
	}
	return c.timed(ctx, opImportSlack, c.binary, "import", "--file", f.Name(), "--tenant", tenant, "--credentials", filepath.Join(c.home, "credentials.json"))
}

// importIntoTenant measures the appends, which fill a tenant that exists.
func (c *bulkCluster) importIntoTenant(ctx context.Context) error {
	if _, err := c.command(ctx, c.binary, "tenant", "create", tenant); err != nil {
		return err
	}
	return c.importAs(ctx, opImportExisting)
}

// appendValues makes a tenant with a stream of random records for each MB.
func appendValues(mb int) bulkStep {
	const recordBytes, streamRecords, callers = 64 << 10, 15, 2
	return func(c *bulkCluster, ctx context.Context) error {
		cl, err := c.nodes.Tenant(ctx, tenant)
		if err != nil {
			return err
		}
		g, working := errgroup.WithContext(ctx)
		g.SetLimit(callers)
		for left := mb * 1e6 / recordBytes; left > 0 && working.Err() == nil; left -= streamRecords {
			g.Go(func() error {
				records := make([]client.Record, min(left, streamRecords))
				for i := range records {
					records[i].Body = make([]byte, recordBytes)
					_, _ = crand.Read(records[i].Body) // it never fails
				}
				_, err := cl.Append(working, fmt.Sprintf("values/%09d", left), records, client.AppendOptions{})
				return err
			})
		}
		return errors.Join(g.Wait(), ctx.Err())
	}
}

// makeSource backs the tenant up for the restores.
func (c *bulkCluster) makeSource(ctx context.Context) (err error) {
	c.source.backup, c.source.keyfile = "dir:"+c.home+"-backup", c.home+"-keyfile"
	if err := os.Link(c.nodes.Keyfile(), c.source.keyfile); err != nil {
		return err
	}
	if err := c.timed(ctx, opBackup, c.binary, "backup", "run", "--to", c.source.backup, "--rate", "0"); err != nil {
		return err
	}
	c.source.digest, err = c.digest(ctx, tenant)
	return err
}

func (c *bulkCluster) backUpAgain(ctx context.Context) error {
	return c.backUpWith(ctx, opBackup, c.binary)
}

// backUpByBase compares the two commands on the same ranges, because the restores of two builds may leave different ones.
func (c *bulkCluster) backUpByBase(ctx context.Context) error {
	if c.name == chatBase || c.chat.baseBinary == "" {
		return nil
	}
	return c.backUpWith(ctx, opBaseBackup, c.chat.baseBinary)
}

// backUpWith measures a full backup, and then verifies it.
func (c *bulkCluster) backUpWith(ctx context.Context, operation, binary string) error {
	dir, err := os.MkdirTemp(c.home, "backup")
	if err == nil {
		err = c.timed(ctx, operation, binary, "backup", "run", "--to", "dir:"+dir, "--rate", "0")
	}
	if err == nil {
		_, err = c.command(ctx, c.binary, "backup", "verify", "--from", "dir:"+dir, "--keyfile", c.source.keyfile)
	}
	return err
}

func (c *bulkCluster) restoreArgs() []string {
	return []string{"restore", "--from", c.source.backup, "--tenant", tenant, "--as", "restored"}
}

func (c *bulkCluster) restore(ctx context.Context) error {
	if err := c.timed(ctx, opRestore, c.binary, c.restoreArgs()...); err != nil {
		return err
	}
	return c.checkCopy(ctx, "restored")
}

func (c *bulkCluster) clone(ctx context.Context) error {
	if err := c.timed(ctx, opClone, c.binary, "tenant", "clone", tenant, "--as", "cloned"); err != nil {
		return err
	}
	return c.checkCopy(ctx, "cloned")
}

// restoreBesideChat measures the sends of another tenant, first alone and then during a restore. All must succeed.
func (c *bulkCluster) restoreBesideChat(ctx context.Context) error {
	data := chat.NewData(chat.Size{Tenants: 1, Conversations: 200, History: 10}, c.texts)
	credential, err := c.nodes.AdminCredential()
	if err != nil {
		return err
	}
	store, err := chat.OpenVIPKV(ctx, data, c.nodes.Endpoints(), credential, nil)
	if err != nil {
		return err
	}
	defer store.Close()
	if err := store.Load(ctx, data.Tenants[0], func(int) {}); err != nil {
		return err
	}
	run, load := chat.NewRun(store, data), measure.Load{Rate: bulkChatRate, Random: true, WarmUp: time.Second}
	send := func(ctx context.Context, call measure.Call) error {
		return run.Send(ctx, rand.New(rand.NewPCG(uint64(call.N), 1)))
	}
	alone := load.Run(ctx, bulkChatAlone, send)
	beside := load.During(ctx, send, func() { _, err = c.command(ctx, c.binary, c.restoreArgs()...) })
	if err := errors.Join(err, alone.Err, beside.Err, run.Wrong()); err != nil {
		return fmt.Errorf("%s, %s: %w", c.name, c.title, err)
	}
	add := func(operation string, t measure.Tally) {
		c.add(bulkResult{bulkCase: bulkCase{c.name, c.title, operation}, Seconds: t.Elapsed.Seconds(), ChatMedian: t.Millis(0.5), ChatP99: t.Millis(0.99)})
	}
	add(opNone, alone)
	add(opRestore, beside)
	return c.checkCopy(ctx, "restored")
}
