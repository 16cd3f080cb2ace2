package peering

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/credential"
)

const tokenScheme = "vipkvjoin1"

// Token permits nodes to join a cluster. Its text is
//
//	vipkvjoin1_<expiry, seconds since 1970>_<node id>_<fingerprint of the authority>_<signature>
//
// The signature is an HMAC-SHA256 of the other fields, keyed with a secret derived from the keyfile. So any member can
// check a token without asking other nodes. The joining node uses the fingerprint to verify the cluster.
type Token struct {
	Fingerprint string // fingerprint of the cluster's certificate authority
	Expires     time.Time
	// Node is 0 in a token for new nodes. Otherwise Node is the id of an existing member, and the token only lets that
	// member get a new certificate.
	Node proto.NodeID
}

// body returns the token's text without the signature.
func (t Token) body() string {
	return fmt.Sprintf("%s_%d_%d_%s", tokenScheme, t.Expires.Unix(), t.Node, t.Fingerprint)
}

// Sign returns the token's text.
func (t Token) Sign(secret []byte) string {
	body := t.body()
	return body + "_" + signature(body, secret)
}

func signature(body string, secret []byte) string {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(body))
	return hex.EncodeToString(mac.Sum(nil))
}

// ParseToken parses a token without checking its signature.
func ParseToken(text string) (t Token, err error) {
	parts := strings.Split(text, "_")
	if len(parts) != 5 || parts[0] != tokenScheme || len(parts[3]) != credential.FingerprintLength ||
		len(parts[4]) != 2*sha256.Size {
		return t, fmt.Errorf("this is not a join token: a token begins with %s_ and is made by "+
			"`vipkv node join-token create`", tokenScheme)
	}
	expires, err1 := strconv.ParseInt(parts[1], 10, 64)
	node, err2 := strconv.ParseUint(parts[2], 10, 64)
	t = Token{Fingerprint: parts[3], Expires: time.Unix(expires, 0), Node: proto.NodeID(node)}
	if err1 != nil || err2 != nil || t.body() != strings.Join(parts[:4], "_") {
		return t, fmt.Errorf("the join token is damaged: copy it again")
	}
	return t, nil
}

// CheckToken parses a token and checks that it was signed with one of the cluster's secrets and has not expired.
func CheckToken(text string, secrets [][]byte, now time.Time) (Token, error) {
	t, err := ParseToken(text)
	if err != nil {
		return t, err
	}
	signed := func(secret []byte) bool { return hmac.Equal([]byte(text), []byte(t.Sign(secret))) }
	if !slices.ContainsFunc(secrets, signed) {
		return t, fmt.Errorf("the join token is not for this cluster, or was copied with an error")
	}
	if now.After(t.Expires) {
		return t, fmt.Errorf("the join token expired at %s: make a new one with `vipkv node "+
			"join-token create`",
			t.Expires.UTC().Format(time.RFC3339))
	}
	return t, nil
}
