package lifecycle

import (
	"github.com/vipkv/vipkv/kv/client"
)

// changeMembers makes a change, one time in three under conditions. It returns the answer to expect, which is want unless
// a condition fails.
func (s *sequence) changeMembers(t *tenant, name string, c client.MemberChanges, want refusal) (client.MembersChanged, refusal, error) {
	if !s.oneIn(3) {
		got, err := t.client.SetMembers(s.ctx, name, c)
		return got, want, err
	}
	st, _ := t.stream(name)
	conditions := make([]client.MemberCondition, 1+s.rand.IntN(2))
	for i := range conditions {
		user := pick(s, users()...)
		version := st.members[user].version
		conditions[i] = client.MemberCondition{User: user, Version: pick(s, version, version, version, version, 0, version+1)}
		if conditions[i].Version != version {
			want = conditionFailed
		}
	}
	s.logf("if %v", conditions)
	got, err := t.client.SetMembersIf(s.ctx, name, c, conditions...)
	return got, want, err
}
