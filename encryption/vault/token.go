package vault

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vipkv/vipkv/proto/input"
)

const (
	// beyondAnyLifetime is an extension that Vault cuts down to a token's maximum lifetime.
	beyondAnyLifetime = 20 * 365 * 24 * time.Hour
	// cappedWarning is part of Vault's warning when it does so.
	cappedWarning = "TTL value is capped"
	// endWarningMax is the longest time before its end at which a token is reported. The alert has the same rule.
	endWarningMax = 7 * 24 * time.Hour
)

// token is what a node knows of its token.
type token struct {
	secret  string
	created time.Time
	expires time.Time // unless it is renewed; zero: never
	end     time.Time // in spite of renewals; zero: never
}

// endsSoon reports whether the token is in the last tenth of its maximum lifetime, and within endWarningMax of its end.
func (t token) endsSoon() bool {
	return !t.end.IsZero() && time.Until(t.end) < min(t.end.Sub(t.created)/10, endWarningMax)
}

// readToken makes the client use the token in the file.
func (s *Service) readToken() error {
	b, err := input.ReadFile(s.cfg.TokenFile)
	if err != nil {
		return fmt.Errorf("token-file: %w", err)
	}
	secret := strings.TrimSpace(string(b))
	if secret == "" || strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("token-file %s must hold one token and nothing else", s.cfg.TokenFile)
	}
	s.client.SetToken(secret)
	return nil
}

// tokenReadTimeout is how long calls wait for one read of the token file.
const tokenReadTimeout = time.Second

// tokenRead is a call of readToken in the background.
type tokenRead struct {
	began time.Time
	done  chan struct{} // closed when err is set
	err   error
}

// refreshToken is readToken with a timeout. A read of a file cannot be cancelled, so all calls share one that hangs.
func (s *Service) refreshToken() error {
	s.readMu.Lock()
	r := s.read
	if r == nil {
		r = &tokenRead{began: time.Now(), done: make(chan struct{})}
		s.read = r
		go func() { // ends with the read
			r.err = s.readToken()
			s.readMu.Lock()
			s.read = nil
			s.readMu.Unlock()
			close(r.done)
		}()
	}
	s.readMu.Unlock()
	select {
	case <-r.done:
		return r.err
	case <-time.After(tokenReadTimeout - time.Since(r.began)):
		return fmt.Errorf("token-file: reading %s hangs", s.cfg.TokenFile)
	}
}

// lookUpToken returns Vault's description of the token in use.
func (s *Service) lookUpToken(ctx context.Context) (*api.Secret, error) {
	self, err := s.send(ctx, http.MethodGet, "auth/token/lookup-self", nil)
	if err == nil && (self == nil || self.Data["ttl"] == nil) {
		return nil, s.notTransit()
	}
	return self, err
}

// keepToken renews the token that self describes, once a tenth of its period has passed. known is the previous result,
// which may be about another token. After an error, the result is still valid as known.
func (s *Service) keepToken(ctx context.Context, self *api.Secret, known token) (token, error) {
	seconds := func(field string) time.Duration {
		number, _ := self.Data[field].(json.Number)
		n, _ := number.Int64() // 0 if the field is absent
		return time.Duration(n) * time.Second
	}
	now, left, period := time.Now(), seconds("ttl"), seconds("creation_ttl")
	t := token{secret: s.client.Token(), created: time.Unix(0, 0).Add(seconds("creation_time")), expires: now.Add(left)}
	switch {
	case self.Data["expire_time"] == nil:
		return token{secret: t.secret}, nil
	case self.Data["renewable"] != true:
		t.end = t.expires
		return t, nil
	case t.secret == known.secret && t.created.Equal(known.created):
		t.end = known.end
		if atEnd := !t.end.IsZero() && t.end.Sub(t.expires) < 2*time.Second; atEnd || left > period-period/10 {
			return t, nil
		}
	case seconds("period") == 0:
		// Vault does not tell the maximum lifetime that a role, a mount or the server sets, except by cutting a renewal
		// down to it. The renewal below shortens the token again.
		if err := s.renew(ctx, &t, beyondAnyLifetime); err != nil {
			return known, err
		}
	case seconds("explicit_max_ttl") > 0:
		t.end = t.created.Add(seconds("explicit_max_ttl"))
	}
	if err := s.renew(ctx, &t, period); err != nil {
		return known, err
	}
	return t, nil
}

// renew asks that the token expire after the given time, and records in t what Vault has granted.
func (s *Service) renew(ctx context.Context, t *token, after time.Duration) error {
	renewed, err := s.send(ctx, http.MethodPut, "auth/token/renew-self", map[string]any{"increment": int64(after.Seconds())})
	if err != nil {
		return err
	}
	if renewed == nil || renewed.Auth == nil {
		return s.notTransit()
	}
	t.expires = time.Now().Add(time.Duration(renewed.Auth.LeaseDuration) * time.Second)
	capped := slices.ContainsFunc(renewed.Warnings, func(w string) bool { return strings.Contains(w, cappedWarning) })
	if capped {
		t.end = t.expires
	}
	return nil
}
