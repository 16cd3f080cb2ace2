package quota

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// topUsersMax is the number of a tenant's busiest users that are reported.
	topUsersMax = 5
	// topUserRateMin is the sum of units and refusals a second below which a user is not reported.
	topUserRateMin = 1
	pseudonymBytes = 6
)

// Pseudonym returns the name under which operators see a user. It is the same on all nodes, differs between tenants, and
// cannot be computed without the keyfile. It is empty for the user "", and for a nil Limiter.
func (l *Limiter) Pseudonym(t proto.TenantID, user string) string {
	if l == nil || user == "" {
		return ""
	}
	mac := hmac.New(sha256.New, l.cfg.PseudonymKey)
	mac.Write(fmt.Appendf(nil, "vipkv/user-pseudonym/v1/%d/%s", t, user))
	return "u-" + hex.EncodeToString(mac.Sum(nil)[:pseudonymBytes])
}

// top returns the busiest users of one node, without their pseudonyms.
func (s *users) top() (top []*vipkvpb.UserUse) {
	for _, u := range s.list {
		if units, refusals := u.units/userMemory.Seconds(), u.refusals/userMemory.Seconds(); units+refusals >= topUserRateMin {
			top = append(top, &vipkvpb.UserUse{User: strings.ToValidUTF8(u.id, "?"), UnitsPerSecond: units, RefusalsPerSecond: refusals})
		}
	}
	return busiestOf(top)
}

// topUsers adds up the busiest users of all nodes. The result has their ids only if withIDs is true.
func (cs claims) topUsers(withIDs bool) (top []*vipkvpb.UserUse) {
	sums := map[string]*vipkvpb.UserUse{}
	for _, c := range cs {
		for _, u := range c.Users {
			sum := sums[u.Pseudonym]
			if sum == nil {
				if sum = (&vipkvpb.UserUse{Pseudonym: u.Pseudonym}); withIDs {
					sum.User = u.User
				}
				sums[u.Pseudonym], top = sum, append(top, sum)
			}
			sum.UnitsPerSecond += u.UnitsPerSecond
			sum.RefusalsPerSecond += u.RefusalsPerSecond
		}
	}
	return busiestOf(top)
}

func busiestOf(list []*vipkvpb.UserUse) []*vipkvpb.UserUse {
	slices.SortStableFunc(list, func(a, b *vipkvpb.UserUse) int {
		return cmp.Compare(b.UnitsPerSecond+b.RefusalsPerSecond, a.UnitsPerSecond+a.RefusalsPerSecond)
	})
	return list[:min(len(list), topUsersMax)]
}
