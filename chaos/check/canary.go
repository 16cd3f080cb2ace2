package check

import (
	"crypto/sha256"
	"encoding/base64"
	"strings"
)

// A canary is a text that occurs only in the values of one tenant. Tests search the disks for canaries to find values
// that were stored unencrypted. Keys, stream names and client ids are never encrypted, so they must not contain a
// canary. A canary contains an incompressible token, so that the search finds it even in a compressed block.
const (
	canaryMark     = "canary:"
	canaryTokenLen = 24 // length of the token: 18 bytes of a hash, in base64
)

// CanaryToken returns the token in a tenant's canary. Each tenant has a different token.
func CanaryToken(tenant string) string {
	sum := sha256.Sum256([]byte("canary of " + tenant))
	return base64.RawURLEncoding.EncodeToString(sum[:])[:canaryTokenLen]
}

// CanaryValue returns the tenant's canary followed by value. CanaryValue(tenant, "") is therefore the common prefix of
// all values of the tenant. The tenant's name must contain neither a colon nor a space.
func CanaryValue(tenant, value string) string {
	return canaryMark + tenant + ":" + CanaryToken(tenant) + ":" + value
}

// Canaries finds all canaries with a valid token in a text, and returns their tenants.
func Canaries(text string) (tenants []string) {
	for {
		var found bool
		if _, text, found = strings.Cut(text, canaryMark); !found {
			return tenants
		}
		tenant, after, _ := strings.Cut(text, ":")
		if strings.HasPrefix(after, CanaryToken(tenant)+":") {
			tenants = append(tenants, tenant)
		}
	}
}
