package expiry

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// lookEvery is the pause between two looks.
	lookEvery = 30 * time.Second
	// readTimeMax bounds each of the two series of reads in a look. It allows for a system range in another region.
	readTimeMax = 2 * time.Minute
	// namedMax bounds the credentials that a Watcher describes, since each takes three reads at each look.
	namedMax = 100
)

// WatcherConfig configures a Watcher. All fields are required.
type WatcherConfig struct {
	KV       tenant.SystemKV
	Registry *tenant.Registry
	// TakeUsed is the method of this node's tenant.Authenticator.
	TakeUsed func() map[string]int64
	// CalendarMs returns the time by which credentials expire.
	CalendarMs func() int64
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Credential is a credential that needs to be replaced.
type Credential struct {
	tenant.CredentialInfo
	Tenant string // empty for an operator's credential
}

// Findings is the result of a look. It is immutable.
type Findings struct {
	// First has the credentials that expire first, in that order.
	First []Credential
	// KeyIDs has all of them. Beyond First, it may include revoked ones.
	KeyIDs map[string]bool
}

// Watcher finds the credentials that are in use although they expire soon, or have expired. It needs Run.
type Watcher struct {
	cfg      WatcherConfig
	findings atomic.Pointer[Findings] // never nil

	// Run owns these maps, whose keys are key ids.
	unsaved map[string]bool  // the uses that are still to be stored
	early   map[string]int64 // for credentials that were used before their notice period: when it begins
}

// NewWatcher returns a Watcher without findings.
func NewWatcher(cfg WatcherConfig) *Watcher {
	w := &Watcher{cfg: cfg, unsaved: map[string]bool{}, early: map[string]int64{}}
	w.findings.Store(new(Findings))
	cfg.Registerer.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_credentials_expiring",
		Help: "Credentials that are in use on any node although they expire soon or have expired, counted up to 100.",
	}, func() float64 { return float64(len(w.Findings().First)) }), prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "vipkv_credentials_expiring_left_seconds",
		Help: "Time until the first of the expiring credentials ends; negative if it has ended, and +Inf if there is none.",
	}, w.secondsLeft))
	return w
}

// Findings returns the result of the last successful look. It does not block.
func (w *Watcher) Findings() *Findings { return w.findings.Load() }

func (w *Watcher) secondsLeft() float64 {
	first := w.Findings().First
	if len(first) == 0 {
		return math.Inf(1)
	}
	return float64(first[0].ExpiresMs-w.cfg.CalendarMs()) / 1000
}

// Run keeps the findings up to date until ctx ends. While no credential is near its expiry, a look is one empty scan.
func (w *Watcher) Run(ctx context.Context) error {
	for failing := false; (wait.Real{}).Sleep(ctx, lookEvery) == nil; {
		err := w.look(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			w.cfg.Logger.Warn("cannot look for expiring credentials, trying again", "error", err)
		}
		failing = err != nil
	}
	return nil
}

func (w *Watcher) look(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*readTimeMax)
	defer cancel()
	all, err := readUses(ctx, w.cfg.KV)
	if err != nil {
		return err
	}
	nowMs := w.cfg.CalendarMs()
	w.takeUses(all, nowMs)
	saveErr := w.saveUses(ctx, all, nowMs) // on a full disk, the warnings must still appear
	current, obsolete := all.divide(nowMs)
	found, revoked, err := w.find(ctx, current)
	if err == nil {
		w.findings.Store(found)
	}
	return errors.Join(saveErr, err, deleteUses(ctx, w.cfg.KV, append(revoked, obsolete...)))
}

// find turns uses, ordered by expiry, into findings. It also returns the uses whose credentials it has found to be gone.
func (w *Watcher) find(ctx context.Context, current []use) (found *Findings, revoked []use, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeMax)
	defer cancel()
	found = &Findings{KeyIDs: map[string]bool{}}
	for _, u := range current {
		if len(found.First) < namedMax {
			c, err := w.describe(ctx, u.keyID)
			if isNotFound(err) {
				revoked = append(revoked, u)
				continue
			} else if err != nil {
				return nil, revoked, err
			}
			found.First = append(found.First, c)
		}
		found.KeyIDs[u.keyID] = true
	}
	return found, revoked, nil
}

// describe fails with a *tenant.NotFoundError if the credential was revoked, or its tenant deleted.
func (w *Watcher) describe(ctx context.Context, keyID string) (Credential, error) {
	info, owner, err := w.cfg.Registry.FindCredential(ctx, keyID)
	if err != nil || owner == proto.SystemTenant {
		return Credential{CredentialInfo: info}, err
	}
	record, err := w.cfg.Registry.ByID(ctx, owner)
	return Credential{CredentialInfo: info, Tenant: record.GetName()}, err
}

func isNotFound(err error) bool { return errors.As(err, new(*tenant.NotFoundError)) }
