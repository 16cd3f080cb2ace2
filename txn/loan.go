package txn

import (
	"context"
	"sync"

	"github.com/vipkv/vipkv/txn/mvcc"
)

// Lender has the memory in which calls build their answers. The zero value is empty, and safe for concurrent use.
type Lender struct {
	unused sync.Pool // of empty *mvcc.AnswerMemory
}

// Loan is the context of a call that only encodes its answer. A read with Request.Encoded puts its page into the loan's memory.
// Only the call's own goroutine may make such a read, or call Borrow and End.
type Loan struct {
	context.Context
	lender *Lender
	memory *mvcc.AnswerMemory // nil until Borrow, so a call that waits for its turn or for another node holds none
}

type loanKey struct{}

// Lend begins a loan.
func (l *Lender) Lend(ctx context.Context) *Loan { return &Loan{Context: ctx, lender: l} }

// LoanOf returns the loan of a call, or nil.
func LoanOf(ctx context.Context) *Loan {
	l, _ := ctx.Value(loanKey{}).(*Loan)
	return l
}

// Value implements context.Context.
func (l *Loan) Value(key any) any {
	if _, ok := key.(loanKey); ok {
		return l
	}
	return l.Context.Value(key)
}

// Borrow returns the loan's memory, or nil if l is nil.
func (l *Loan) Borrow() *mvcc.AnswerMemory {
	if l == nil {
		return nil
	}
	if l.memory == nil {
		if l.memory, _ = l.lender.unused.Get().(*mvcc.AnswerMemory); l.memory == nil {
			l.memory = new(mvcc.AnswerMemory)
		}
	}
	return l.memory
}

// End wipes the call's answer. l may be nil.
func (l *Loan) End() {
	if l != nil && l.memory != nil {
		l.memory.Reset()
		l.lender.unused.Put(l.memory)
		l.memory = nil
	}
}
