package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// appendAttempts is the maximum number of attempts to append a record. Like a messaging client, a workload resends the
// record under the same id (client.Record.ClientID) while the outcome is unknown.
const appendAttempts = 3

// listSeparator separates the elements of a list that is stored as one value. Elements must not contain it.
const listSeparator = " "

// Exec executes op on s and fills in the result, the outcome and the error. The caller fills in the client and the
// times. If op has a tenant, Exec prefixes each written value with the tenant's canary (see check.CanaryValue), and
// strips that canary from the values that it reads. A value with another tenant's canary is returned unchanged. Each
// kind of operation makes these calls:
//
//	read, write    Get, Put
//	cas            Get, which sets Expect, then a Put on condition that the key's version is unchanged
//	append         an Append of one record with Arg as its id; Op.With may select a Commit or a batch instead
//	stream         a Read of all records
//	add            a Put of the element under its own key
//	set            a scan of all elements at one timestamp
//	incr           Get, then a Put of the sum on condition that the key is unchanged
//	count          Get
//	txn            a BatchGet of its keys at one timestamp; then, if it writes, a Commit on condition that all these
//	               keys are unchanged. Op.Way may select an interactive transaction instead.
//	scan           a page of the tenant's first or last keys
//	advance        Get, and, if the cursor is lower, a Put on condition that it is unchanged; retried on conflict
//	pull           one page of a stream
//	inbox          a scan of the cursors at one timestamp, then a Read of the last record of each stream
//	touch          a Put with a TTL
//	peek           Get
//
// The kinds of history.Join and its neighbours make the calls of Conversations, except that history.Log is a Read.
func Exec(ctx context.Context, s Store, op *history.Op) {
	var err error
	switch op.Kind {
	case history.Read, history.Count, history.Peek:
		op.Result, op.Version, err = get(ctx, s, op)
	case history.Write, history.Add, history.Touch:
		err = put(ctx, s, op, op.Arg, client.PutOptions{TTL: time.Duration(op.TTLMs) * time.Millisecond})
	case history.CAS:
		err = execCAS(ctx, s, op)
	case history.Append:
		execAppend(ctx, s, op)
		return
	case history.Stream:
		err = execStream(ctx, s, op)
	case history.Set:
		err = execSet(ctx, s, op)
	case history.Incr:
		err = execIncr(ctx, s, op)
	case history.Txn:
		err = execTxn(ctx, s, op)
	case history.Scan:
		err = execScan(ctx, s, op)
	case history.Advance:
		err = execAdvance(ctx, s, op)
	case history.Pull:
		err = execPull(ctx, s, op)
	case history.Inbox:
		err = execInbox(ctx, s, op)
	default:
		if op.Kind.OnConversation() {
			err = execConversation(ctx, s, op)
		} else {
			err = fmt.Errorf("unknown kind of operation %q", op.Kind)
		}
	}
	if op.Type, op.Err = Outcome(err); err != nil {
		op.Result, op.List = "", nil
	}
}

// Outcome returns the outcome and the error text to record for an operation that returned err. After an
// *rpcerr.AmbiguousError the write may still take effect. Any other error means that the operation had no effect.
func Outcome(err error) (history.Type, string) {
	var ambiguous *rpcerr.AmbiguousError
	switch {
	case err == nil:
		return history.OK, ""
	case errors.As(err, &ambiguous):
		return history.Info, err.Error()
	}
	return history.Fail, err.Error()
}

// get returns the value and the version of op's key, or "" and 0 if the key does not exist.
func get(ctx context.Context, s Store, op *history.Op) (value string, version uint64, err error) {
	item, err := s.Get(ctx, []byte(op.Key))
	if errors.Is(err, client.ErrNotFound) {
		err = nil
	}
	return stripCanary(op, item.Value), item.Version, err
}

// put writes a value to the key of op, and records its version.
func put(ctx context.Context, s Store, op *history.Op, value string, o client.PutOptions) error {
	key := op.Key
	if op.Kind == history.Add {
		key += "/" + op.Arg
	}
	done, err := s.Put(ctx, []byte(key), addCanary(op, value), o)
	op.Version = done.Version
	return err
}

// ifUnchanged returns the condition that the key still has the version op.Base.
func ifUnchanged(op *history.Op) client.PutOptions {
	return client.PutOptions{IfVersion: op.Base, IfAbsent: op.Base == 0}
}

func execCAS(ctx context.Context, s Store, op *history.Op) (err error) {
	if op.Expect, op.Base, err = get(ctx, s, op); err != nil {
		return err
	}
	op.Result, err = "true", put(ctx, s, op, op.Arg, ifUnchanged(op))
	if _, refused := errors.AsType[*rpcerr.ConditionFailedError](err); refused {
		op.Result, err = "false", nil
	}
	return err
}

func execAppend(ctx context.Context, s Store, op *history.Op) {
	records := []client.Record{{ClientID: op.Arg, Body: addCanary(op, body(op.Arg))}}
	unknown := false // an attempt had an unknown outcome
	for range appendAttempts {
		done, err := appendOnce(ctx, s, op, records)
		if op.Type, op.Err = Outcome(err); op.Type == history.OK {
			op.Result, op.Version = strconv.FormatUint(done.FirstSeq, 10), done.Version
		}
		if op.Type != history.Info {
			break
		}
		unknown = true
	}
	if unknown && op.Type == history.Fail {
		op.Type = history.Info // an earlier attempt may have taken effect
	}
}

// appendOnce makes one attempt to append the records, in the way that op.With selects:
//   - Empty: a plain Append.
//   - PartAppend: a BatchAppend that also appends to a second stream, which is not checked.
//   - PartRead: a Commit that also requires that the plain key with the stream's name does not exist.
//   - PartWrite: a Commit that also deletes that key.
//
// A transaction records its outcome in one place. With PartRead that place is next to the stream, and with PartWrite it
// is next to the deleted key. Neither Commit leaves a value that the checkers would see.
func appendOnce(
	ctx context.Context, s Store, op *history.Op, records []client.Record,
) (client.Appended, error) {
	t := client.Transaction{Appends: []client.Append{{Stream: op.Key, Records: records}}}
	if c, ok := s.(*client.Client); ok && op.With == history.PartAppend { // Store lacks BatchAppend
		batch := append(t.Appends, client.Append{Stream: op.Key + "+", Records: records})
		outcomes, _ := c.BatchAppend(ctx, batch, client.BatchAppendOptions{})
		return outcomes[0].Appended, outcomes[0].Err
	}
	switch op.With {
	case history.PartRead:
		t.Conditions = []client.Condition{{Key: []byte(op.Key)}}
	case history.PartWrite:
		t.Mutations = []client.Mutation{{Key: []byte(op.Key), Delete: true}}
	default:
		return s.Append(ctx, op.Key, records, client.AppendOptions{})
	}
	done, err := s.Commit(ctx, t)
	var conflict *rpcerr.StreamConflictError
	if errors.As(err, &conflict) && conflict.DuplicateSeq != 0 {
		return client.Appended{FirstSeq: conflict.DuplicateSeq}, nil // an earlier attempt took effect
	}
	if err != nil {
		return client.Appended{}, err
	}
	return done.Appended[0], nil
}

func execStream(ctx context.Context, s Store, op *history.Op) error {
	records, err := ReadStream(ctx, s, op.Key)
	for i, r := range records {
		op.List = append(op.List, recordID(op, &r))
		if r.Seq != uint64(i+1) {
			op.List[i] = fmt.Sprintf("hole: got record %d, want %d", r.Seq, i+1)
		}
	}
	return err
}

// ReadStream reads all records of a stream, page by page.
func ReadStream(ctx context.Context, s Store, name string) (all []client.Record, err error) {
	for o := (client.ReadOptions{Limit: 1000}); ; o.After = all[len(all)-1].Seq {
		page, err := s.Read(ctx, name, o)
		if all = append(all, page.Records...); err != nil || !page.More || len(page.Records) == 0 {
			return all, err
		}
	}
}

// ScanPrefix reads all keys with a prefix at one timestamp, and returns them as one page.
func ScanPrefix(ctx context.Context, s Store, prefix string) (all client.ScanPage, err error) {
	for o := (client.ScanOptions{Start: []byte(prefix), End: client.PrefixEnd([]byte(prefix))}); ; {
		page, err := s.ScanPage(ctx, o)
		all.Items, all.At, o.ResumeToken = append(all.Items, page.Items...), page.At, page.ResumeToken
		if err != nil || len(page.ResumeToken) == 0 {
			return all, err
		}
	}
}

func execSet(ctx context.Context, s Store, op *history.Op) error {
	page, err := ScanPrefix(ctx, s, op.Key+"/")
	op.At = page.At
	for _, item := range page.Items {
		op.List = append(op.List, element(op, &item))
	}
	return err
}

func execScan(ctx context.Context, s Store, op *history.Op) error {
	page, err := s.ScanPage(ctx, client.ScanOptions{Limit: op.Limit, Reverse: op.Backward})
	op.List, op.At = nil, page.At
	for _, i := range page.Items {
		op.List = append(op.List, string(i.Value))
	}
	return err
}

func execIncr(ctx context.Context, s Store, op *history.Op) error {
	had, version, err := get(ctx, s, op)
	if err != nil {
		return err
	}
	op.Base = version
	if op.Result, err = add(had, op.Arg); err != nil {
		return err
	}
	return put(ctx, s, op, op.Result, ifUnchanged(op))
}

// add adds two decimal numbers. An empty value counts as 0.
func add(value, addend string) (string, error) {
	had, valueErr := strconv.ParseInt(cmp.Or(value, "0"), 10, 64)
	n, err := strconv.ParseInt(addend, 10, 64)
	return strconv.FormatInt(had+n, 10), cmp.Or(valueErr, err)
}

// errOverdrawn aborts a transaction that would make a balance negative.
var errOverdrawn = errors.New("a balance would fall below zero")

func execTxn(ctx context.Context, s Store, op *history.Op) error {
	if c, ok := s.(*client.Client); ok && op.Way != history.Batched { // Store lacks TxnWith
		return ExecInteractive(ctx, c, op, limitAttempts)
	}
	var keys [][]byte
	for _, m := range op.Txn {
		if !slices.ContainsFunc(keys, func(k []byte) bool { return string(k) == m.Key }) {
			keys = append(keys, []byte(m.Key))
		}
	}
	found, at, err := s.BatchGet(ctx, keys, op.At) // At is 0 unless Past is set
	if err != nil {
		return err
	}
	op.At = at
	items := map[string]client.Item{}
	for _, i := range found {
		items[string(i.Key)] = i
	}
	values, err := applySteps(op, items)
	if err != nil || len(values) == 0 {
		return err
	}
	t := client.Transaction{}
	for _, k := range keys {
		t.Conditions = append(t.Conditions, client.Condition{Key: k, Version: items[string(k)].Version})
		if v, ok := values[string(k)]; ok {
			t.Mutations = append(t.Mutations, client.Mutation{Key: k, Value: addCanary(op, v)})
		}
	}
	done, err := s.Commit(ctx, t)
	op.Version = done.Version
	return err
}

// applySteps executes the steps of a transaction on the items that were read. Each step sees the writes of the steps
// before it. applySteps stores the results in the steps and returns the values to write, by key.
func applySteps(op *history.Op, items map[string]client.Item) (map[string]string, error) {
	written := map[string]string{}
	for i := range op.Txn {
		m := &op.Txn[i]
		value, own := written[m.Key]
		if !own {
			value = stripCanary(op, items[m.Key].Value)
		}
		m.Version = items[m.Key].Version
		switch m.Part {
		case history.PartRead:
			m.Result, m.List = value, strings.Fields(value)
		case history.PartWrite:
			written[m.Key] = m.Value
		case history.PartAppend:
			written[m.Key] = strings.TrimPrefix(value+listSeparator+m.Value, listSeparator)
		case history.PartIncr:
			sum, err := add(value, m.Value)
			if err != nil {
				return nil, err
			}
			if strings.HasPrefix(sum, "-") {
				return nil, errOverdrawn
			}
			m.Result = sum
			written[m.Key] = sum
		}
	}
	return written, nil
}
