package token

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/vipkv/vipkv/proto/credential"
)

const authority = "00112233445566778899aabbccddeeff"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func testSigner() Signer {
	return Signer{KeyID: "abcdefABCDEF", Authority: authority, Key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
}

func publicKey(key crypto.Signer) (*PublicKey, error) {
	return ParsePublicKey(must(x509.MarshalPKIXPublicKey(key.Public())))
}

// verify does all that a node does with a token.
func verify(text string, key *PublicKey, now time.Time) (Claims, error) {
	u, err := Parse(text)
	if err != nil {
		return Claims{}, err
	}
	c, err := u.Verify(key)
	if err != nil {
		return Claims{}, err
	}
	return c, c.Check(now)
}

func TestEachKindOfKey(t *testing.T) {
	now := time.Unix(1e9, 0)
	keys := map[string]crypto.Signer{"EdDSA": testSigner().Key,
		"ES256": must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), "RS256": must(rsa.GenerateKey(rand.Reader, 2048))}
	for algorithm, key := range keys {
		s := testSigner()
		s.Key = key
		text := must(must(ParseSigner(must(s.Marshal()))).Sign("web", now, time.Minute))
		if got, err := credential.AuthorityOf(text); got != authority || must(Parse(text)).KeyID() != s.KeyID {
			t.Errorf("%s: authority %q, %v", algorithm, got, err)
		}
		for other, otherKey := range keys {
			public := must(publicKey(otherKey))
			c, err := verify(text, public, now)
			if public.Algorithm() != other || other == algorithm && (err != nil || c.Role != "web") ||
				other != algorithm && !errors.Is(err, ErrSignature) {
				t.Errorf("signed by %s, verified by %s: %v, %v", algorithm, other, c, err)
			}
		}
	}
	for _, key := range []crypto.Signer{
		must(ecdsa.GenerateKey(elliptic.P224(), rand.Reader)), must(rsa.GenerateKey(rand.Reader, 1024)),
	} {
		if _, err := publicKey(key); err == nil {
			t.Errorf("a weak %T was accepted", key)
		}
	}
}

// signAs signs a token with the key of testSigner, whatever algorithm its header names.
func signAs(algorithm, role string) string {
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(`{"alg":"`+algorithm+`"}`)) + "." +
		encode([]byte(`{"role":"`+role+`","iat":1000000000,"exp":1000000060}`))
	return signed + "." + encode(ed25519.Sign(testSigner().Key.(ed25519.PrivateKey), []byte(signed)))
}

func TestEd25519IsAnotherNameOfEdDSA(t *testing.T) {
	now, key, good := time.Unix(1e9, 0), must(publicKey(testSigner().Key)), signAs("Ed25519", "web")
	if c, err := verify(good, key, now); err != nil || c.Role != "web" {
		t.Errorf("%v, %v", c, err)
	}
	root := signAs("Ed25519", "root")
	for what, c := range map[string]struct {
		text string
		key  crypto.Signer
	}{
		"changed claims":    {root[:strings.LastIndex(root, ".")] + good[strings.LastIndex(good, "."):], testSigner().Key},
		"another algorithm": {signAs("ES256", "web"), testSigner().Key},
		"another key":       {good, ed25519.NewKeyFromSeed([]byte(authority))},
		"a key on P-256":    {good, must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))},
	} {
		if _, err := verify(c.text, must(publicKey(c.key)), now); !errors.Is(err, ErrSignature) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestClaims(t *testing.T) {
	const now = 1_000_000_000
	s := testSigner()
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: s.Key}, nil))
	type claims = map[string]any
	for _, c := range []struct {
		claims claims
		want   string // empty: valid
	}{
		{claims{"role": "r", "iat": now, "exp": now + 900, "sub": "ada"}, ""},
		{claims{"role": "r", "iat": now - 899, "exp": now + 1}, ""},
		{claims{"role": "r", "iat": now + 60, "exp": now + 61}, ""},
		{claims{"role": "r", "iat": now, "exp": now + 901}, "15 minutes"},
		{claims{"role": "r", "iat": -1e18, "exp": 1e18}, "15 minutes"},
		{claims{"role": "r", "iat": now - 1, "exp": now}, "expired"},
		{claims{"role": "r", "iat": now + 61, "exp": now + 62}, "not valid before"},
		{claims{"role": "r", "iat": now, "nbf": now + 61, "exp": now + 900}, "not valid before"},
		{claims{"role": "r", "exp": now + 1}, "needs the claims"},
		{claims{"role": "r", "iat": now}, "needs the claims"},
		{claims{"role": "r", "iat": now, "exp": "never"}, "needs the claims"},
		{claims{"iat": now, "exp": now + 1}, "needs the claims"},
		{claims{"role": "r", "iat": now, "exp": now + 1, "more": strings.Repeat("a", 4096)}, "the limit is"},
	} {
		_, err := verify(must(jwt.Signed(signer).Claims(c.claims).Serialize()), must(publicKey(s.Key)), time.Unix(now, 0))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.100v: %v, want %q", c.claims, err, c.want)
		}
	}
}

func TestSubject(t *testing.T) {
	s := testSigner()
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: s.Key}, nil))
	for claims, want := range map[string]string{
		`"sub":"ada"`: "ada false true", `"sub":9007199254740993`: "9007199254740993 false true", `"sub":[1]`: " false true",
		`"sub":null`: " false true", `"sub":"ada","sub_only":true`: "ada true true", `"sub_only":true`: " false false",
	} {
		text := must(must(signer.Sign([]byte(`{"role":"r","iat":1,"exp":9,` + claims + "}"))).CompactSerialize())
		c, err := verify(text, must(publicKey(s.Key)), time.Unix(1, 0))
		if got := fmt.Sprintf("%s %t %t", c.Subject, c.SubjectOnly, err == nil); got != want {
			t.Errorf("%s: the user, whether it binds, and the validity are %q, want %q", claims, got, want)
		}
	}
}

// No text passes as a token unless it has the header and claims that were signed.
func FuzzVerify(f *testing.F) {
	s, now, encode := testSigner(), time.Unix(1e9, 0), base64.RawURLEncoding.EncodeToString
	good := must(s.Sign("web", now, time.Minute))
	parts := strings.Split(good, ".")
	f.Add(good)
	f.Add(signAs("Ed25519", "web"))
	f.Add(encode([]byte(`{"alg":"none"}`)) + "." + parts[1] + ".")
	f.Add(parts[0] + "." + encode([]byte(`{"role":"root","iat":1000000000,"exp":1000000060}`)) + "." + parts[2])
	symmetric := jose.SigningKey{Algorithm: jose.HS256, Key: []byte(s.Key.Public().(ed25519.PublicKey))}
	f.Add(must(jwt.Signed(must(jose.NewSigner(symmetric, nil))).
		Claims(map[string]any{"role": "root", "iat": 1e9, "exp": 1e9 + 60}).Serialize()))
	f.Add(string(must(s.Marshal())))
	key := must(publicKey(s.Key))
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := verify(text, key, now); err == nil && c.Role != "web" || err != nil && text == good {
			t.Fatalf("%v, %v", c, err)
		}
		if got, err := credential.AuthorityOf(text); err == nil && !credential.IsFingerprint(got) {
			t.Fatalf("authority %q", got)
		}
		if signer, err := ParseSigner([]byte(text)); err == nil && signer.Key == nil {
			t.Fatal("a signer without a key")
		}
	})
}
