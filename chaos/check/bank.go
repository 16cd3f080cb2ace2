package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewBank checks transfers between accounts. An account is a key that some transaction increments (PartIncr). The
// deposit of an operation is the net amount that it adds to all accounts together: 0 for a transfer, and the sum of the
// initial balances for the setup. Each transaction that reads all accounts must see the total of all deposits, and no
// balance may be below zero. If no transaction reads all accounts, the verdict is void.
//
// Anomalies: total-changed, negative-balance, not-a-number.
func NewBank() Checker {
	return checker{"bank", func(ops []history.Op, f *findings) {
		byTenant := map[keyID][]*history.Op{}
		for i := range ops {
			if k := ops[i].Kind; k == history.Txn || k == history.Write {
				t := keyID{tenant: ops[i].Tenant}
				byTenant[t] = append(byTenant[t], &ops[i])
			}
		}
		for _, t := range sortedKeys(byTenant) {
			checkBank(byTenant[t], f)
		}
	}}
}

func checkBank(ops []*history.Op, f *findings) {
	accounts := map[string]bool{}
	for _, op := range ops {
		for i := range op.Txn {
			if op.Txn[i].Part == history.PartIncr {
				accounts[op.Txn[i].Key] = true
			}
		}
	}
	if len(accounts) == 0 {
		return
	}
	var deposits tally
	opened := map[string]bool{}
	for _, op := range slices.Backward(ops) {
		amount, touches, err := netDeposit(op, accounts, opened)
		if err != nil {
			f.report("not-a-number", evidence(op), "A deposit is not a number: %v", err)
			return
		}
		if touches {
			f.countOp(op)
			deposits.add(op, amount)
		}
	}
	deposits.sumUp()
	var lastGood *history.Op // the latest read of all accounts that saw a valid total
	fullReads := 0
	for _, op := range ops {
		if op.Type != history.OK || op.Kind != history.Txn {
			continue
		}
		total, readAll := checkBalances(op, accounts, f)
		if !readAll {
			continue
		}
		fullReads++
		if low, high := deposits.bounds(op); total < low || total > high {
			f.report("total-changed", evidence(lastGood, op),
				"All accounts together hold %d, but the total must be %s%s",
				total, formatBounds(low, high), tornTransferHint(op, ops, total, low))
			continue
		}
		lastGood = op
	}
	if fullReads == 0 {
		names := slices.Sorted(maps.Keys(accounts))
		f.markVoid("no transaction read all accounts: %s", strings.Join(names, ", "))
	}
}

func formatBounds(low, high int64) string {
	if low == high {
		return fmt.Sprint(low)
	}
	return fmt.Sprintf("between %d and %d", low, high)
}

// netDeposit returns the amount that an operation adds to all accounts together. The bool is true if the operation
// uses an account. A repeated setup overwrites the earlier attempts, so only the last write to an account counts.
// The caller passes the operations last first, and opened collects the accounts whose last write has been counted.
func netDeposit(o *history.Op, accounts, opened map[string]bool) (int64, bool, error) {
	amount, touches := int64(0), false
	steps := o.Txn
	if o.Kind == history.Write {
		steps = []history.Mop{{Part: history.PartWrite, Key: o.Key, Value: o.Arg}}
	}
	for _, m := range steps {
		touches = touches || accounts[m.Key] && m.Part != history.PartAppend
		opens := m.Part == history.PartWrite && !opened[m.Key] && mayHaveHappened(o)
		opened[m.Key] = opened[m.Key] || opens
		if accounts[m.Key] && (opens || m.Part == history.PartIncr) {
			n, err := strconv.ParseInt(m.Value, 10, 64)
			if err != nil {
				return 0, true, err
			}
			amount += n
		}
	}
	return amount, touches, nil
}

// checkBalances checks each balance that a transaction received, and returns the sum of the balances in its read steps.
// readAll is true if the transaction read every account and changed none.
func checkBalances(o *history.Op, accounts map[string]bool, f *findings) (sum int64, readAll bool) {
	read := map[string]bool{}
	changed := false // the transaction changed an account, so its results mix old and new balances
	for _, m := range o.Txn {
		if !accounts[m.Key] || m.Part != history.PartRead && m.Part != history.PartIncr {
			continue
		}
		balance, err := strconv.ParseInt(cmp.Or(m.Result, "0"), 10, 64)
		if err != nil {
			f.report("not-a-number", evidence(o), "Account %s does not hold a number", m.Key)
			return 0, false
		}
		if balance < 0 {
			f.report("negative-balance", evidence(o), "Account %s holds %d", m.Key, balance)
		}
		if m.Part == history.PartIncr {
			changed = true
		} else if !read[m.Key] {
			read[m.Key] = true
			sum += balance
		}
	}
	return sum, len(read) == len(accounts) && !changed
}

// tornTransferHint looks for a transfer that was concurrent with the read r, and whose amount equals the difference
// between total and want. r may have seen only one half of that transfer. The result is a hint to add to the anomaly's
// text, or "".
func tornTransferHint(r *history.Op, ops []*history.Op, total, want int64) string {
	for _, o := range ops {
		if !mayHaveHappened(o) || o.Invoke > r.Return || o.Return < r.Invoke || o == r {
			continue
		}
		for _, m := range o.Txn {
			n, err := strconv.ParseInt(m.Value, 10, 64)
			if m.Part == history.PartIncr && err == nil && (n == total-want || n == want-total) {
				return fmt.Sprintf(", as if half of the transfer by client %d had been seen", o.Client)
			}
		}
	}
	return ""
}
