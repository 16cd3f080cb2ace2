package workload

import (
	"math/rand/v2"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	bankAccounts = 6
	bankOpening  = 100 // initial balance of each account
	bankTransfer = 20  // largest amount
	bankReads    = 3   // one in so many operations reads all accounts
	bankPast     = 4   // one in so many of these reads at the time of an earlier read
	bankMoments  = 256 // timestamps of earlier reads that are kept
)

// bank: clients transfer money between accounts and read all accounts at one timestamp, sometimes that of an earlier
// read.
type bank struct {
	*base
	accounts []string
	moments  []uint64 // timestamps of the latest reads, a ring buffer
	added    int      // how many timestamps were ever added
}

func newBank(o Options) Workload {
	w := &bank{base: newBase("bank", o, 4)}
	for i := range bankAccounts {
		w.accounts = append(w.accounts, spread(o.Prefix, w.name, i))
	}
	return w
}

// Setup implements Workload. A transaction commits only if its keys are unchanged since it read them, so an attempt
// of unknown outcome cannot take effect after a later attempt.
func (w *bank) Setup() []history.Op {
	op := w.op(history.Txn, "")
	for _, a := range w.accounts {
		m := history.Mop{Part: history.PartWrite, Key: a, Value: strconv.Itoa(bankOpening)}
		op.Txn = append(op.Txn, m)
	}
	return []history.Op{op}
}

// Draw implements Workload.
func (w *bank) Draw(r *rand.Rand, _ int) history.Op {
	if r.IntN(bankReads) == 0 {
		op := w.statement()
		if len(w.moments) > 0 && r.IntN(bankPast) == 0 {
			op.Past, op.At = true, w.moments[r.IntN(len(w.moments))]
		}
		return op
	}
	op := w.op(history.Txn, "")
	from := r.IntN(bankAccounts)
	to := (from + 1 + r.IntN(bankAccounts-1)) % bankAccounts
	amount := strconv.Itoa(1 + r.IntN(bankTransfer))
	op.Txn = []history.Mop{
		{Part: history.PartIncr, Key: w.accounts[from], Value: "-" + amount},
		{Part: history.PartIncr, Key: w.accounts[to], Value: amount},
	}
	return op
}

// Ended implements Workload.
func (w *bank) Ended(op *history.Op) {
	if op.Type != history.OK || op.At == 0 || op.Past || op.Writes() {
		return
	}
	if len(w.moments) < bankMoments {
		w.moments = append(w.moments, op.At)
	} else {
		w.moments[w.added%bankMoments] = op.At
	}
	w.added++
}

// statement returns a transaction that reads all accounts.
func (w *bank) statement() history.Op { return w.readTxn(w.accounts) }

// readTxn returns a transaction that reads keys at one timestamp.
func (b *base) readTxn(keys []string) history.Op {
	op := b.op(history.Txn, "")
	for _, k := range keys {
		op.Txn = append(op.Txn, history.Mop{Part: history.PartRead, Key: k})
	}
	return op
}

// Final implements Workload.
func (w *bank) Final() []history.Op { return []history.Op{w.statement()} }
