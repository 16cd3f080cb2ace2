package credential

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
)

// TokenBytesMax is the length of the longest token.
const TokenBytesMax = 4 << 10

// IsToken reports whether text has the outward form of a token (a JWT, see package token): three parts with "." between
// them, of which the first is a JSON object in base64.
func IsToken(text string) bool {
	return strings.HasPrefix(text, "e") && strings.Count(text, ".") == 2
}

// IsFingerprint reports whether text has the form of a result of Fingerprint.
func IsFingerprint(text string) bool {
	return len(text) == FingerprintLength && strings.Trim(text, hexDigits) == ""
}

// AuthorityOf returns the fingerprint of the certificate authority that a credential or token names. It does not verify
// a token's signature: a client trusts the token that it was given, as it trusts a credential.
func AuthorityOf(text string) (string, error) {
	if !IsToken(text) {
		p, err := Parse(text)
		return p.Authority, err
	}
	var claims map[string]any
	payload, err := base64.RawURLEncoding.DecodeString(strings.Split(text, ".")[1])
	if len(text) > TokenBytesMax || err != nil || json.Unmarshal(payload, &claims) != nil {
		return "", errors.New("the token is not a well-formed JWT of at most 4 KiB: " +
			"check that all of it is in --credential or VIPKV_CREDENTIAL")
	}
	authority, _ := claims["authority"].(string)
	if !IsFingerprint(authority) {
		return "", errors.New(`the token needs the claim "authority", with which the client verifies the nodes: ` +
			"set it to the fingerprint that `vipkv tenant token-key add` printed")
	}
	return authority, nil
}
