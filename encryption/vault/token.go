package vault

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// The bounds of the time between two looks at the token. A replaced token is renewed after at most renewPauseMax.
	renewPauseMin, renewPauseMax = 200 * time.Millisecond, time.Minute
	// renewRetry is the longest pause after a failed renewal.
	renewRetry = 5 * time.Second
	// expiryWarning is the remaining lifetime below which a token that can no longer be extended is reported.
	expiryWarning = 10 * time.Minute
)

// readToken makes the client use the token in the file.
func (s *Service) readToken() error {
	b, err := input.ReadFile(s.cfg.TokenFile)
	if err != nil {
		return fmt.Errorf("token-file: %w", err)
	}
	token := strings.TrimSpace(string(b))
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("token-file %s must hold one token and nothing else", s.cfg.TokenFile)
	}
	s.client.SetToken(token)
	return nil
}

// KeepToken renews the token, if it is renewable, before half of its lifetime has passed. It logs when that begins to
// fail, or no longer extends the lifetime. It returns nil when ctx ends.
func (s *Service) KeepToken(ctx context.Context, log *slog.Logger) error {
	warned := false
	for pause := time.Duration(0); (wait.Real{}).Sleep(ctx, pause) == nil; {
		left, ending, err := s.renew(ctx)
		switch {
		case err != nil:
			if !warned && ctx.Err() == nil {
				log.Warn("cannot renew the token of a key service", "service", s.cfg.Name, "error", err)
			}
			if warned = true; pause == 0 || pause > renewRetry {
				pause = renewRetry
			}
			continue
		case ending && !warned:
			log.Warn("the token of a key service expires soon: replace it in its file", "service", s.cfg.Name, "left", left)
		}
		if warned, pause = ending, renewPauseMax; left >= 0 {
			pause = min(max(left/4, renewPauseMin), renewPauseMax)
		}
	}
	return nil
}

// renew returns the token's remaining lifetime, which is negative if it never expires. ending is true if the token
// expires soon and cannot be extended.
func (s *Service) renew(ctx context.Context) (left time.Duration, ending bool, err error) {
	if err := s.readToken(); err != nil {
		return 0, false, err
	}
	self, err := s.client.Auth().Token().LookupSelfWithContext(ctx)
	if err != nil {
		return 0, false, s.classify("auth/token/lookup-self", err)
	}
	if self == nil || self.Data["expire_time"] == nil {
		return -1, false, nil
	}
	if left, err = self.TokenTTL(); err != nil {
		return 0, false, err
	}
	if renewable, _ := self.TokenIsRenewable(); !renewable {
		return left, left < expiryWarning, nil
	}
	renewed, err := s.client.Auth().Token().RenewSelfWithContext(ctx, 0)
	if err != nil {
		return 0, false, s.classify("auth/token/renew-self", err)
	}
	// Vault may grant less than was asked for. It warns when the token has reached its maximum lifetime.
	left, err = renewed.TokenTTL()
	return left, renewed != nil && len(renewed.Warnings) > 0 && left < expiryWarning, err
}
