// Package lifecycle tests that the features of VIPKV hold together. It plays seeded sequences of all data calls and
// operator actions on real nodes in virtual time (package bubble), and a plain model judges each answer. The faults
// that it finds need several features in a certain order: a restore after a redaction after a replacement, a retry after
// the deletion of a stream, a key rotation after garbage collection.
//
// It does not look for races between clients or for faults of the network; packages sim and proc do. Steps follow each
// other, so the model is exact. Only whileWriting puts one writer beside an action.
//
// The life of a sequence:
//  1. Run starts one node or three, with a history of 30 seconds, and creates the tenants a and b.
//  2. deal shuffles a deck from the table in actions.go.
//  3. Each step runs one action: it draws arguments, calls the SDK or the packages behind a command, compares the
//     answer with the model, and updates the model. The first difference ends the sequence.
//     Drills run in a second cluster. After a disaster, the sequence continues in the recovered cluster
//     (recoveries.go), or in the one at the second site (sites.go).
//  4. The steps of finale read all tenants, and each recovery window at its ends and at sampled moments. Then wrong
//     clocks leave a lead, under which the sequence writes, clones and switches sites (clocks.go). Some sequences end
//     with a loss of nodes that the service reports must survive (reports_kept.go).
//
// The model is model.go (each tenant's states and changes), model_writes.go (the rules of writes), model_members.go
// (conversations), model_private.go, model_annotations.go, and model_backups.go (what a destination must restore). It states what the manual promises. Where the
// manual leaves a choice, such as a read that is older than the history, the model allows each answer and still judges
// its content.
//
// Invariants.
//   - I1. The model knows each tenant's state at each of sequence.marks. Reads of the past and restores use no other
//     moments, except the timestamps that the cluster returns.
//   - I2. The seed decides the order of the actions, and the seed and a step's number decide that step's draws. Go's
//     scheduler and the cluster's keys are not seeded, so a replay has other timestamps, and a failure that depends
//     on a race may need several replays. A change to the table gives each seed another sequence.
//
// To add an action:
//  1. Write a method func (s *sequence) name() bool in the file of its family, or in a new one. Draw only with s.rand,
//     and log the arguments with s.logf before the call. Return whether the action took effect.
//  2. Judge the error with s.expect, and the answer with equal or equalLists. Take the right answer from the manual.
//  3. If it changes data, put the rule in model_writes.go, and end with s.settle if the call returns a version, or else
//     with t.settle(s.now()). After a write with a request id, call s.remember, and retry will send it again.
//  4. A new kind of data gets a field in state, and a case in state.clone, state.lines, dump and sink. Restarts,
//     restores, clones and imports then check it.
//  5. Add a row to actions. TestSequences fails until each action has taken effect, and each RPC of the public API has
//     been called or has a reason in notDrawn.
//
// How to test it: make lifecycle plays sequences for MINUTES=30, and SEED=n replays one. make lifecycle-mutants shows
// that the sequences find deliberate bugs.
package lifecycle
