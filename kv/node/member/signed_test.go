package member

import "testing"

func TestChallengeIsValidOnceAndBriefly(t *testing.T) {
	var c challenges
	e := exchange{2, "method"}
	first, ok := c.redeem(e, nil, 0)
	if ok {
		t.Error("no challenge is accepted")
	}
	if _, ok := c.redeem(exchange{3, "method"}, first, 1); ok {
		t.Error("another node's challenge is accepted")
	}
	second, ok := c.redeem(e, first, 1)
	if _, again := c.redeem(e, first, 2); !ok || again {
		t.Errorf("accepted: %v, and again: %v", ok, again)
	}
	if _, ok := c.redeem(e, second, 1+challengeLifetime.Milliseconds()); ok {
		t.Error("an old challenge is accepted")
	}
}
