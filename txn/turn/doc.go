// Package turn keeps the locks with which a transaction that has lost several times gets its turn (vipkvpb.Turn).
//
// The locks exist only in the memory of a store. The transaction's commit still checks all its reads, so a lost lock costs
// an attempt and never changes a result.
//
// A claim is the part of a turn that lies in one range. Its life:
//
//  1. Table.Queue waits for the conflicting claims, oldest owner first. The coordinator visits the ranges in key order, so
//     turns cannot deadlock.
//  2. When all ranges have granted their claims, Table.Hold makes them block writes (Table.Blocks). It also renews them.
//  3. Table.Release or the end of its lease ends the claim. The writes that it has blocked go before the next claim.
//
// Invariants:
//
//	T1. A claim blocks only writes to the keys that its transaction reads, for Lease after the last Hold.
//	T2. A commit within a turn is blocked only by older owners, so two such commits never wait for each other.
//	T3. Once a claim has refused an overdue write, no new claim gets its keys until a pause after its end. So a series of
//	    turns does not starve writers.
//	T4. A tenant's claims take at most as much memory as remains free of bytesMax.
//	T5. All claims of one owner together block writes for at most holdMax, and let at most lapsesMax leases expire while
//	    writes wait. Then the owner gets no more claims. Each store keeps its own budgets.
//
// The package starts no goroutines. Each tenant's claims have a mutex, which Table.Blocks does not take.
//
// To test: go test ./txn/turn, and go test ./kv/gateway ./chaos/bubble ./chaos/sim -run Turn. Decided in ADR 0027.
package turn
