package vault

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// The bounds of the time between two checks of Vault and the token.
	checkPauseMin, checkPauseMax = 200 * time.Millisecond, 5 * time.Second
	// unusedKey is the name of a transit key that no tenant has.
	unusedKey = "vipkv-unused"
)

// health is the result of a check. It is not changed once it is stored.
type health struct {
	fault   error // why Vault cannot be used
	renewal error // why the token cannot be renewed, although Vault can be used
	token   token
}

// Fault implements encryption.Monitored.
func (s *Service) Fault() error { return s.health.Load().fault }

// Check asks Vault whether it can be used with the token. It changes nothing.
func (s *Service) Check(ctx context.Context) error {
	_, h := s.check(ctx)
	return h.fault
}

// check returns Vault's description of the token, or nil and the reason. It does not set health.token.
func (s *Service) check(ctx context.Context) (*api.Secret, health) {
	self, err := s.lookUpToken(ctx)
	// A token without Vault's default policy cannot look itself up, but may still use the transit engine.
	if errors.Is(err, encryption.ErrDenied) && s.isGone(ctx, unusedKey) {
		return nil, health{renewal: err}
	}
	return self, health{fault: err}
}

// Run checks Vault and renews the token until ctx ends, and then returns nil. It logs each change of their health.
func (s *Service) Run(ctx context.Context, log *slog.Logger) error {
	log = log.With("service", s.cfg.Name)
	warnedOf := "" // the token whose end is logged
	for pause := time.Duration(0); (wait.Real{}).Sleep(ctx, pause) == nil; {
		before := s.health.Load()
		self, h := s.check(ctx)
		if h.token = before.token; self != nil {
			h.token, h.renewal = s.keepToken(ctx, self, before.token)
		}
		if ctx.Err() != nil {
			break
		}
		s.health.Store(&h)
		switch {
		case h.fault != nil && before.fault == nil:
			log.Warn("a key service cannot be used, trying again", "error", h.fault)
		case h.fault == nil && before.fault != nil:
			log.Info("a key service can be used again")
		}
		if h.renewal != nil && before.renewal == nil {
			log.Warn("cannot renew the token of a key service", "error", h.renewal)
		}
		if h.token.endsSoon() && warnedOf != h.token.secret {
			warnedOf = h.token.secret
			log.Warn("the token of a key service expires soon: replace it in its file",
				"left", time.Until(h.token.end).Round(time.Second))
		}
		pause = min(s.cfg.CheckEvery, checkPauseMax)
		if left := time.Until(h.token.expires); left > 0 {
			pause = min(pause, left/4)
		}
		pause = max(pause, checkPauseMin)
	}
	return nil
}
