package vault

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"syscall"
	"testing"
	"time"
)

func TestThePreviousTokenIsUsedWhileItsFileHangs(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Vault-Token") != "" {
			_, _ = w.Write([]byte(`{"data": {"ttl": 0}}`))
		}
	}))
	defer server.Close()
	cfg := configFor(t, server.URL)
	s := mustOpen(t, cfg)
	if err := errors.Join(s.Check(t.Context()), os.Remove(cfg.TokenFile), syscall.Mkfifo(cfg.TokenFile, 0o600)); err != nil {
		t.Fatal(err)
	}
	silent, err := os.OpenFile(cfg.TokenFile, os.O_RDWR, 0) // a pipe's reader waits for its writer
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	checked := make(chan error, 1)
	go func() { checked <- errors.Join(s.Check(t.Context()), s.Check(t.Context())) }()
	select {
	case err = <-checked:
	case <-time.After(time.Minute):
		err = errors.New("the calls hang")
	}
	if err != nil {
		t.Fatal(err)
	}
}
