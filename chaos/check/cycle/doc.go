// Package cycle judges transactions that append to lists and read them. Lists only grow, so the longest read of a list
// gives the order of its appends. From this order the checker infers which transactions must come before others; it
// uses no timestamps of the store. If these constraints form a cycle, no order of the transactions explains the
// results. The method comes from the paper "Elle: Inferring Isolation Anomalies from Experimental Observations" (VLDB
// 2020), and the names of the anomalies from Adya's thesis "Weak Consistency" (MIT, 1999).
//
// The checker uses the append and read steps of operations of kind Txn. A key is a list if some
// transaction of the history appends to it and none writes or increments it. Steps on other keys
// are ignored. The checker builds a graph in which an edge from transaction a to transaction b
// means that a must come before b. The kinds of edges are:
//
//	ww  in a list, an append by a is directly followed by an append by b
//	wr  b read a list that ends with an append by a
//	rw  a read a list before b appended to it
//	process   one client ended a, then began b
//	realtime  a ended, then b began
//
// A read shows an append if its result contains the appended value. An append of a committed transaction that no read
// shows is called unshown. The checker orders it after all elements of the longest read.
//
// The two tables below list the anomalies, worst first. Every isolation level (see Level) forbids those in the first
// table. An anomaly in the second table is forbidden by the level beside it and by all stronger levels. If a cycle
// needs a process or realtime edge, the kind of that edge is appended to its name, as in G1c-realtime. Only strict
// serializability forbids such cycles.
//
//	internal            a transaction contradicts itself
//	duplicate-elements  a list holds one element twice
//	garbage-read        a list holds an element that no transaction appended
//	incompatible-order  two reads of one list, neither a prefix of the other; or a list that shows the appends of one
//	                    transaction out of order or only in part
//	G1a                 a read saw an append of a failed transaction
//	G1b                 a read saw some appends of a transaction to a list, but not the last one
//
//	G0             snapshot isolation  a cycle of ww edges
//	G1c            snapshot isolation  a cycle of ww and wr edges
//	lost-update    snapshot isolation  two transactions read the same state of a list and both appended to it
//	G-single       snapshot isolation  a cycle with one rw edge
//	G-nonadjacent  snapshot isolation  a cycle with several rw edges, no two of them in a row
//	G2-item        serializable        a cycle with two rw edges in a row
//
// Soundness: the checker never fails a history that the level permits. Completeness: at the levels serializable and
// strict-serializable, a history passes only if some order of its transactions explains it. At snapshot isolation, the
// checker is complete only if each list has at most one unshown append. A final read of every list ensures this
// condition.
//
// The checker reports one cycle for each strongly connected component of the graph, and names it after the worst
// anomaly in the component. The cycle is a shortest one, unless the search reached its limit effortMax. A transaction
// of unknown outcome counts as committed if a read shows one of its appends. Only the reads of acknowledged
// transactions are used.
//
// Cost: linear in the size of the history, except for the search for short cycles, which effortMax bounds. The checker
// needs about 2 KiB of memory per transaction, so keep a history under a few million transactions.
//
// How to test it: go test ./chaos/check/cycle compares the checker with a brute-force search over all orders on small
// random histories. It also inserts each anomaly into histories of a correct store.
package cycle
