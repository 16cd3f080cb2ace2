package encryption

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	bankCheckEvery, bankGrace = time.Minute, time.Hour
	bankDelay                 = time.Second // of each unwrapping
)

// bank is an External with one key. Like Vault with a generous policy, it makes a missing key when it is to wrap.
type bank struct {
	External // the methods that the tests do not call
	t        *testing.T

	mu      sync.Mutex
	key     *Keyfile
	made    byte
	creates []string
	err     error
}

func (b *bank) Name() string                                 { return "bank" }
func (b *bank) Lifetimes() (checkEvery, grace time.Duration) { return bankCheckEvery, bankGrace }

func (b *bank) change(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *bank) ensureKeyLocked() {
	if b.key == nil {
		b.made++
		b.key = loadKeyfile(b.t, keyfileOf("k1", 100+b.made))
	}
}

func (b *bank) CreateKey(_ context.Context, ref string) error {
	b.change(func() { b.creates = append(b.creates, ref); b.ensureKeyLocked() })
	return nil
}

func (b *bank) Wrap(ctx context.Context, _ string, plain []byte, ec map[string]string) ([]byte, string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ensureKeyLocked()
	return b.key.Wrap(ctx, "", plain, ec)
}

func (b *bank) Unwrap(ctx context.Context, _ string, w Wrapped, ec map[string]string) ([]byte, error) {
	<-time.After(bankDelay)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return nil, b.err
	} else if b.key == nil {
		return nil, ErrDenied
	}
	return b.key.Unwrap(ctx, "", w, ec)
}

// banked is a running keyring whose tenant 1 has its key in a bank, and has been served.
type banked struct {
	*bank
	ring     *Keyring
	services *Services
	keys     *internalpb.TenantKeys
	first    *Domain
	log      bytes.Buffer
}

func withBank(t *testing.T, test func(*testing.T, *banked)) {
	synctest.Test(t, func(t *testing.T) {
		w, keyfile := &banked{bank: &bank{t: t}}, loadKeyfile(t, keyfileOf("k1", 1))
		w.services = &Services{KeyService: keyfile, External: map[string]External{"bank": w.bank}}
		system, err := SystemDomain(keyfile, Options{})
		if err == nil {
			w.keys, err = NewExternalKeys(t.Context(), w.bank, time.Now())
		}
		if err == nil {
			w.ring, err = NewKeyring(KeyringConfig{Service: w.services, System: system,
				Logger: slog.New(slog.NewTextHandler(&w.log, nil)),
				Load:   func(context.Context, proto.TenantID) (*internalpb.TenantKeys, error) { return w.keys, nil }})
		}
		if err == nil {
			w.first, err = w.ring.Domain(t.Context(), 1)
		}
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = w.ring.Run(ctx) })
		defer func() { <-time.After(2 * bankDelay); stop(); running.Wait() }() // a load in flight ends first
		test(t, w)
	})
}

// wantRevoked checks that concurrent calls are all refused for good, and that the keys have left memory.
func (w *banked) wantRevoked() {
	var callers sync.WaitGroup
	for range 10 {
		callers.Go(func() {
			_, err := w.ring.Domain(w.t.Context(), 1)
			if e, ok := errors.AsType[*rpcerr.KeyUnavailableError](err); !ok || !e.Revoked {
				w.t.Errorf("a call got %v", err)
			}
		})
	}
	callers.Wait()
	if _, err := w.first.Seal(nil, Meta{}, nil); !errors.Is(err, ErrClosed) {
		w.t.Errorf("the keys are still in memory: %v", err)
	}
}

func TestNoCallOfAnIdleTenantPassesADenial(t *testing.T) {
	for _, outageBefore := range []bool{false, true} {
		withBank(t, func(t *testing.T, w *banked) {
			if outageBefore {
				w.change(func() { w.err = ErrUnreachable })
				<-time.After(2 * bankCheckEvery)
				if _, err := w.ring.Domain(t.Context(), 1); err != nil {
					t.Fatal(err)
				}
			}
			w.change(func() { w.err = fmt.Errorf("%w: too old", ErrDenied) })
			for range 3 {
				<-time.After(2 * bankCheckEvery)
				w.wantRevoked()
			}
			if strings.Count(w.log.String(), "too old") != 1 {
				t.Errorf("the reason must be logged once:\n%s", &w.log)
			}
		})
	}
}

func TestABusyTenantDoesNotWaitForAServiceThatIsDown(t *testing.T) {
	withBank(t, func(t *testing.T, w *banked) {
		w.change(func() { w.err = ErrUnreachable })
		for down := time.Now(); time.Since(down) < bankGrace-time.Minute; <-time.After(10 * time.Second) {
			began := time.Now()
			if _, err := w.ring.Domain(t.Context(), 1); err != nil || time.Since(began) > 0 {
				t.Fatalf("after %v: waited for %v: %v", time.Since(down), time.Since(began), err)
			}
		}
	})
}

func TestTheKeysOfAnIdleTenantLeaveMemory(t *testing.T) {
	withBank(t, func(t *testing.T, w *banked) {
		<-time.After(bankGrace - time.Minute)
		mustSeal(t, w.first, Meta{}, nil)
		<-time.After(time.Minute + sweepInterval)
		if _, err := w.first.Seal(nil, Meta{}, nil); !errors.Is(err, ErrClosed) {
			t.Errorf("after the grace: %v", err)
		}
	})
}

func TestAnotherKeyOfTheSameNameGetsNoGrace(t *testing.T) {
	withBank(t, func(_ *testing.T, w *banked) {
		w.change(func() { w.key = nil; w.ensureKeyLocked() })
		<-time.After(2 * bankCheckEvery)
		w.wantRevoked()
	})
}

func TestARotationDoesNotBringADeletedKeyBack(t *testing.T) {
	withBank(t, func(t *testing.T, w *banked) {
		w.change(func() { w.key = nil })
		if _, err := StageKeys(t.Context(), w.services, "bank", "", w.keys, time.Now()); !errors.Is(err, ErrDenied) || w.key != nil {
			t.Errorf("%v; the key is %v", err, w.key)
		}
	})
}

func TestOnlyANewHolderGetsAKey(t *testing.T) {
	withBank(t, func(t *testing.T, w *banked) {
		keys, own := w.keys, w.keys.Keks[0].KeyName
		for _, step := range []struct{ service, ref, want string }{
			{"bank", "", own}, {KeyfileService, "", ""}, {"bank", "", own}, {"bank", "vipkv-copy", "vipkv-copy"}, {"bank", "", "vipkv-copy"},
		} {
			staged, err := StageKeys(t.Context(), w.services, step.service, step.ref, keys, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			if keys = RetireOlder(ActivateNewest(staged), time.Now()); keys.Keks[0].KeyName != step.want {
				t.Errorf("%v: the key is %q", step, keys.Keks[0].KeyName)
			}
		}
		if got := strings.Join(w.creates, " "); got != own+" vipkv-copy" {
			t.Errorf("created %s", got)
		}
		if len(keys.Former) != 2 || keys.Former[1].KeyName != own {
			t.Errorf("former holders: %v", keys.Former)
		}
	})
}
