package node

import (
	"context"
	"crypto/x509"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto/credential"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// An authority passes through one more restore than its chain has room for.
func TestChainAfterRepeatedAdoptions(t *testing.T) {
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var roots []*x509.Certificate
	found := func() *clientAuthority {
		own, err := authority.New()
		check(err)
		root, err := x509.ParseCertificate(own.Certificate())
		check(err)
		a := &clientAuthority{kv: tenanttest.New(), now: time.Now}
		roots = append(roots, root)
		check(a.save(ctx, activeCA{Authority: own}))
		return a
	}
	export := func(a *clientAuthority) *internalpb.ClientAuthorityRecord {
		record, err := a.export(ctx)
		check(err)
		return record
	}
	last, ended := found(), []string(nil)
	for range oldAuthoritiesMax + 1 {
		heir := found()
		dropped, err := heir.adopt(ctx, export(last))
		check(err)
		before := export(heir).Before
		_, err = heir.adopt(ctx, export(last))
		if check(err); !slices.Equal(slices.Concat(before...), slices.Concat(export(heir).Before...)) {
			t.Error("a repetition has changed the chain")
		}
		last, ended = heir, append(ended, dropped...)
	}
	if !slices.Equal(ended, []string{credential.Fingerprint(roots[2])}) {
		t.Errorf("these authorities have ended: %v", ended)
	}

	ca, err := last.load(ctx)
	check(err)
	c := newCertWorld(t).start()
	c.sign = func(_ context.Context, publicKey []byte, names []string) ([][]byte, error) {
		leaf, err := ca.SignServer(publicKey, names, time.Now())
		return append([][]byte{leaf}, ca.chain()...), err
	}
	check(c.renew(ctx))
	for _, root := range slices.Concat(roots[:2], roots[3:]) {
		if !fetchedAuthority(t, c, root).Equal(root) {
			t.Error("a client gets another authority than its credential names")
		}
	}
	if _, err := last.adopt(ctx, export(found())); err == nil || !strings.Contains(err.Error(), "authority end") {
		t.Errorf("an unrelated authority would lock out the clients of the old ones: %v", err)
	}
	t.Run("OpenSSL", func(t *testing.T) {
		if _, err := exec.LookPath("openssl"); err != nil {
			t.Skip("needs the openssl command")
		}
		chain, err := x509.ParseCertificates(slices.Concat(c.current().Certificate...))
		if err != nil {
			t.Fatal(err)
		}
		for _, root := range roots[:2] {
			if out, err := exec.Command("openssl", "verify", "-purpose", "sslserver", "-CAfile", certificateFile(t, root),
				"-untrusted", certificateFile(t, chain[1:]...), certificateFile(t, chain[0])).CombinedOutput(); err != nil {
				t.Errorf("%v: %s", err, out)
			}
		}
	})
}
