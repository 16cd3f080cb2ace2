package admission

// This file shares a tenant's part of a pool between the users of its tokens. A user who is alone may take all of it.
// The others then get a credit beyond the tenant's quota, which is larger the less they hold.

// scanChanges bounds the work of finding the user who holds the most: a charge or refusal pays for this many users.
const scanChanges = 16

// holding is what one party holds in a pool. The pool's mutex guards it.
type holding struct {
	amounts
	users *userHoldings // nil until a user holds something
}

// userHoldings has the parts of a holding that belong to users. Each has a call, a watch or a connection, so the pool
// bounds their number.
type userHoldings struct {
	byUser map[string]*amounts
	// most has the users who held the most of each resource at the last scan. changes counts what has happened since.
	most    [resourceCount]*amounts
	changes int
}

func (h *holding) add(user string, r resource, n int64) {
	if h.amounts[r] += n; user == "" {
		return
	}
	if h.users == nil {
		h.users = &userHoldings{byUser: map[string]*amounts{}}
	}
	own := h.users.byUser[user]
	if own == nil {
		own = new(amounts)
		h.users.byUser[user] = own
	}
	h.users.changes++
	if own[r] += n; *own == (amounts{}) {
		delete(h.users.byUser, user)
	}
}

// credit returns how much of the party's holding is not counted when a user, or the application (""), asks for n more:
// half of what the greediest user holds beyond the caller.
func (h *holding) credit(user string, r resource, n int64) int64 {
	if h == nil || h.users == nil {
		return 0
	}
	u := h.users
	if u.changes++; u.changes*scanChanges >= len(u.byUser) {
		u.scan()
	}
	if u.most[r] == nil {
		return 0
	}
	if own := u.byUser[user]; own != nil {
		n += own[r]
	}
	return max(0, (u.most[r][r]-n)/2)
}

func (u *userHoldings) scan() {
	u.changes = 0
	for _, own := range u.byUser {
		for r, most := range u.most {
			if most == nil || own[r] > most[r] {
				u.most[r] = own
			}
		}
	}
}
