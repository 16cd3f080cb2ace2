package workload

import (
	"math/rand/v2"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	bankAccounts  = 6
	bankBalance   = 100 // initial balance of each account
	bankAmountMax = 20  // largest amount of one transfer
	bankReadOneIn = 3   // one operation in this many reads all accounts
	bankPastOneIn = 4   // one such read in this many reuses an earlier read's timestamp
	bankReadTimes = 256 // number of earlier read timestamps to keep
)

// bank is a workload in which clients transfer money between accounts, and read all accounts at one timestamp. Some
// reads reuse the timestamp of an earlier read.
type bank struct {
	*base
	accounts  []string
	readTimes []uint64 // timestamps of the latest reads, a ring buffer
	added     int      // number of timestamps ever added to readTimes
}

func newBank(o Options) Workload {
	w := &bank{base: newBase("bank", o, 4)}
	for i := range bankAccounts {
		w.accounts = append(w.accounts, spread(o.Prefix, w.name, i))
	}
	return w
}

// Setup implements Workload. The transaction is safe to repeat (I4). It commits only if its keys are unchanged since it
// read them, so a delayed attempt cannot reset the balances after a later attempt has committed.
func (w *bank) Setup() []history.Op {
	op := w.op(history.Txn, "")
	for _, a := range w.accounts {
		m := history.Mop{Part: history.PartWrite, Key: a, Value: strconv.Itoa(bankBalance)}
		op.Txn = append(op.Txn, m)
	}
	return []history.Op{op}
}

// Draw implements Workload.
func (w *bank) Draw(r *rand.Rand, _ int) history.Op {
	if r.IntN(bankReadOneIn) == 0 {
		op := w.readTxn(w.accounts)
		if len(w.readTimes) > 0 && r.IntN(bankPastOneIn) == 0 {
			op.Past, op.At = true, w.readTimes[r.IntN(len(w.readTimes))]
		}
		return op
	}
	op := w.op(history.Txn, "")
	from := r.IntN(bankAccounts)
	to := (from + 1 + r.IntN(bankAccounts-1)) % bankAccounts
	amount := strconv.Itoa(1 + r.IntN(bankAmountMax))
	op.Txn = []history.Mop{
		{Part: history.PartIncr, Key: w.accounts[from], Value: "-" + amount},
		{Part: history.PartIncr, Key: w.accounts[to], Value: amount},
	}
	return op
}

// Ended implements Workload. It keeps the timestamp of each acknowledged read of the current state.
func (w *bank) Ended(op *history.Op) {
	if op.Type != history.OK || op.At == 0 || op.Past || op.Writes() {
		return
	}
	if len(w.readTimes) < bankReadTimes {
		w.readTimes = append(w.readTimes, op.At)
	} else {
		w.readTimes[w.added%bankReadTimes] = op.At
	}
	w.added++
}

// readTxn returns a transaction that reads keys at one timestamp.
func (b *base) readTxn(keys []string) history.Op {
	op := b.op(history.Txn, "")
	for _, k := range keys {
		op.Txn = append(op.Txn, history.Mop{Part: history.PartRead, Key: k})
	}
	return op
}

// Final implements Workload.
func (w *bank) Final() []history.Op { return []history.Op{w.readTxn(w.accounts)} }
