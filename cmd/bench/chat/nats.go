package chat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/observe"
)

const (
	natsBatch   = 500 // messages of the load that wait for their acknowledgement together
	natsTimeout = 20 * time.Second
	// natsHeader holds a message's number and its marks, as decimal numbers.
	natsHeader = "Chat"
	// A message whose number is a multiple of natsMarkEvery is a mark.
	natsMarkEvery = 10
	natsMarks     = PageMessages/natsMarkEvery + 1
	// natsInFlight is the server's error if a subject has an unfinished write, which makes the expected sequence wrong.
	natsInFlight jetstream.ErrorCode = 10164
)

// NATS is a Store on JetStream. The tenants share a few streams for messages, and as many key-value buckets for cursors:
//
//	subject chat.SHARD.TENANT.CONVERSATION    the messages
//	key TENANT.USER.CONVERSATION              the cursor, which only a member has
//
// JetStream neither numbers the messages of a subject nor reads backwards. So each message has a header with its number,
// and with the stream's sequence numbers of the last marks before it. A page begins after the oldest of these marks.
type NATS struct {
	data   *Data
	conns  []*nats.Conn
	shards []*natsShard
	// heads caches the last message of each conversation. The server refuses a send after a head that is out of date.
	heads []atomic.Pointer[natsHead]
}

// natsShard is a stream and a bucket.
type natsShard struct {
	id      int
	js      jetstream.JetStream
	inbox   natsInbox
	loading sync.Mutex // the load writes one tenant at a time, so that it knows the sequence numbers in advance
	loaded  uint64     // guarded by loading: the stream's last sequence number
}

func (s *natsShard) stream() string { return fmt.Sprint("chat", s.id) }
func (s *natsShard) bucket() string { return fmt.Sprint("cursors", s.id) }

func (s *natsShard) subject(t *Tenant, conversation int) string {
	return fmt.Sprintf("chat.%d.%d.%d", s.id, t.ID, conversation)
}

// cursors returns the prefix of the subjects of a user's keys.
func (s *natsShard) cursors(u *User) string {
	return fmt.Sprintf("$KV.%s.%d.%d.", s.bucket(), u.Tenant.ID, u.ID)
}

func (s *natsShard) cursor(u *User, c *Conversation, n uint64) *nats.Msg {
	return &nats.Msg{Subject: s.cursors(u) + strconv.Itoa(c.ID), Data: strconv.AppendUint(nil, n, 10)}
}

// natsHead describes a stored message.
type natsHead struct {
	number, sequence uint64
	marks            [natsMarks]uint64 // the oldest first; 0 where the conversation has too few
}

// next returns the head of the following message, without its sequence number.
func (h natsHead) next() natsHead {
	if h.number%natsMarkEvery == 0 {
		copy(h.marks[:], h.marks[1:])
		h.marks[natsMarks-1] = h.sequence
	}
	return natsHead{number: h.number + 1, marks: h.marks}
}

func (h natsHead) header() nats.Header {
	b := strconv.AppendUint(nil, h.number, 10)
	for _, mark := range h.marks {
		b = strconv.AppendUint(append(b, ' '), mark, 10)
	}
	return nats.Header{natsHeader: {string(b)}}
}

func natsNumber(h nats.Header) (uint64, error) {
	number, _, _ := strings.Cut(h.Get(natsHeader), " ")
	return strconv.ParseUint(number, 10, 64)
}

// OpenNATS connects to each server, and creates the given number of streams and of buckets, with three replicas each.
func OpenNATS(ctx context.Context, d *Data, addrs []string, shards int) (_ *NATS, err error) {
	s := &NATS{data: d, heads: make([]atomic.Pointer[natsHead], len(d.Conversations))}
	defer func() {
		if err != nil {
			s.Close()
		}
	}()
	for _, addr := range addrs {
		conn, err := nats.Connect("nats://" + addr)
		if err != nil {
			return nil, err
		}
		s.conns = append(s.conns, conn)
	}
	for i := range min(shards, len(d.Tenants)) {
		conn := s.conns[i%len(s.conns)]
		shard := &natsShard{id: i, inbox: natsInbox{prefix: conn.NewInbox() + "."}}
		if _, err := conn.Subscribe(shard.inbox.prefix+"*", shard.inbox.receive); err != nil {
			return nil, err
		}
		if shard.js, err = jetstream.New(conn, jetstream.WithPublishAsyncTimeout(loadTimeout)); err != nil {
			return nil, err
		}
		err = observe.WaitFor(ctx, time.Minute, "create "+shard.stream(), func() (string, error) {
			if err := shard.create(ctx); err != nil {
				return err.Error(), nil
			}
			return "", nil
		})
		if err != nil {
			return nil, err
		}
		s.shards = append(s.shards, shard)
	}
	return s, nil
}

func (s *natsShard) create(ctx context.Context) error {
	_, err := s.js.CreateStream(ctx, jetstream.StreamConfig{
		Name: s.stream(), Subjects: []string{fmt.Sprintf("chat.%d.>", s.id)}, Replicas: 3, AllowDirect: true,
	})
	if err == nil {
		_, err = s.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: s.bucket(), Replicas: 3})
	}
	return err
}

func (s *NATS) shard(t *Tenant) *natsShard { return s.shards[t.ID%len(s.shards)] }

// publish publishes messages together, and returns the sequence number of the last one.
func (s *natsShard) publish(ctx context.Context, messages ...*nats.Msg) (sequence uint64, err error) {
	futures := make([]jetstream.PubAckFuture, len(messages))
	for i, m := range messages {
		if futures[i], err = s.js.PublishMsgAsync(m); err != nil {
			return 0, err
		}
	}
	for _, f := range futures {
		if sequence, err = natsAwait(ctx, f); err != nil {
			return 0, err
		}
	}
	return sequence, nil
}

func natsAwait(ctx context.Context, f jetstream.PubAckFuture) (sequence uint64, err error) {
	select {
	case ack := <-f.Ok():
		return ack.Sequence, nil
	case err := <-f.Err():
		return 0, err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// Load implements Store.
func (s *NATS) Load(ctx context.Context, t *Tenant, done func(int)) error {
	shard := s.shard(t)
	shard.loading.Lock()
	defer shard.loading.Unlock()
	messages := batcher[*nats.Msg]{size: natsBatch, write: func(batch []*nats.Msg) error {
		sequence, err := shard.publish(ctx, batch...)
		if err == nil && sequence != shard.loaded {
			err = fmt.Errorf("a batch ends at the sequence number %d, expected %d", sequence, shard.loaded)
		}
		done(len(batch))
		return err
	}}
	cursors := batcher[*nats.Msg]{size: natsBatch, write: func(batch []*nats.Msg) error {
		_, err := shard.publish(ctx, batch...)
		return err
	}}
	for _, c := range t.Conversations {
		var head natsHead
		subject := shard.subject(t, c.ID)
		for range c.History {
			shard.loaded++
			head = head.next()
			head.sequence = shard.loaded
			messages.add(&nats.Msg{Subject: subject, Header: head.header(), Data: s.data.history(c, head.number)})
		}
		s.heads[c.ID].Store(&head)
		for i, u := range c.Members {
			cursors.add(shard.cursor(u, c, c.cursor(i)))
		}
	}
	return errors.Join(messages.flush(), cursors.flush())
}

// Loaded implements Store.
func (s *NATS) Loaded(context.Context) error { return nil }

// MarksAsRead implements Store. The cursor is published before the message has its number.
func (s *NATS) MarksAsRead() bool { return false }

// Send implements Store. It looks for the sender's cursor, and then publishes the message and the cursor at the same time.
// These steps are not atomic, and the cursor is a plain put, which a concurrent send of the same user can lower.
func (s *NATS) Send(ctx context.Context, m Outgoing) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()
	shard := s.shard(m.To.Tenant)
	raised, isMember := shard.cursor(m.From, m.To, m.Seen), false
	err := shard.get(ctx, "KV_"+shard.bucket(), natsGet{Last: []string{raised.Subject}}, func(*nats.Msg) error {
		isMember = true
		return nil
	})
	if err != nil || !isMember {
		return 0, cmp.Or(err, ErrNotMember)
	}
	cursor, err := shard.js.PublishMsgAsync(raised)
	if err != nil {
		return 0, err
	}
	number, err := s.append(ctx, shard, m)
	if err != nil {
		return 0, err
	}
	_, err = natsAwait(ctx, cursor)
	return number, err
}

// append publishes a message on the condition that it follows the cached head. After a conflict, it reads the head.
func (s *NATS) append(ctx context.Context, shard *natsShard, m Outgoing) (uint64, error) {
	subject := shard.subject(m.To.Tenant, m.To.ID)
	for {
		head := s.heads[m.To.ID].Load()
		next := head.next()
		ack, err := shard.js.PublishMsg(ctx, &nats.Msg{Subject: subject, Header: next.header(), Data: m.Body},
			jetstream.WithMsgID(m.ClientID), jetstream.WithExpectLastSequencePerSubject(head.sequence))
		if err == nil {
			next.sequence = ack.Sequence
			s.cache(m.To, &next)
			return next.number, nil
		}
		refused, ok := errors.AsType[*jetstream.APIError](err)
		if !ok || refused.ErrorCode != jetstream.JSErrCodeStreamWrongLastSequence && refused.ErrorCode != natsInFlight {
			return 0, err
		}
		if err := s.refresh(ctx, shard, m.To); err != nil {
			return 0, err
		}
	}
}

// cache replaces the cached head of c if head is newer.
func (s *NATS) cache(c *Conversation, head *natsHead) {
	for cached := s.heads[c.ID].Load(); cached.number < head.number; cached = s.heads[c.ID].Load() {
		s.heads[c.ID].CompareAndSwap(cached, head)
	}
}

// refresh reads the head of c into the cache.
func (s *NATS) refresh(ctx context.Context, shard *natsShard, c *Conversation) error {
	return shard.get(ctx, shard.stream(), natsGet{Last: []string{shard.subject(c.Tenant, c.ID)}}, func(m *nats.Msg) (err error) {
		h := new(natsHead)
		fields := []any{&h.sequence, &h.number}
		for i := range h.marks {
			fields = append(fields, &h.marks[i])
		}
		if _, err = fmt.Sscan(m.Header.Get(jetstream.SequenceHeader)+" "+m.Header.Get(natsHeader), fields...); err == nil {
			s.cache(c, h)
		}
		return err
	})
}

// Latest implements Store with one batch, which begins after the oldest mark of the cached head.
func (s *NATS) Latest(ctx context.Context, c *Conversation, _ uint64) (page []Message, err error) {
	const batchMax = 10_000
	shard := s.shard(c.Tenant)
	request := natsGet{From: s.heads[c.ID].Load().marks[0] + 1, Subject: shard.subject(c.Tenant, c.ID), Batch: batchMax}
	err = shard.get(ctx, shard.stream(), request, func(m *nats.Msg) error {
		number, err := natsNumber(m.Header)
		page = append(page, Message{number, m.Data})
		return err
	})
	return lastPage(page), err
}

// Unread implements Store with a batch of cursors and a batch of last messages.
func (s *NATS) Unread(ctx context.Context, u *User) (positions []Position, err error) {
	shard := s.shard(u.Tenant)
	prefix := shard.cursors(u)
	var subjects []string
	err = shard.get(ctx, "KV_"+shard.bucket(), natsGet{Last: []string{prefix + "*"}}, func(m *nats.Msg) error {
		p, err := parsePosition(strings.TrimPrefix(m.Header.Get(jetstream.SubjectHeader), prefix), m.Data)
		positions, subjects = append(positions, p), append(subjects, shard.subject(u.Tenant, p.Conversation))
		return err
	})
	if err != nil || len(subjects) == 0 {
		return nil, err
	}
	return positions, shard.get(ctx, shard.stream(), natsGet{Last: subjects}, func(m *nats.Msg) (err error) {
		i := slices.Index(subjects, m.Header.Get(jetstream.SubjectHeader))
		if i < 0 {
			return fmt.Errorf("the answer has a message of %q", m.Header.Get(jetstream.SubjectHeader))
		}
		positions[i].Last, err = natsNumber(m.Header)
		return err
	})
}

// Follow implements Store with an ordered consumer for each stream.
func (s *NATS) Follow(ctx context.Context, g *errgroup.Group, deliver func(Message)) error {
	for _, shard := range s.shards {
		stream, err := shard.js.Stream(ctx, shard.stream())
		if err != nil {
			return err
		}
		// With DeliverNewPolicy, a consumer that is recreated before its first message would skip messages.
		consumer, err := stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{
			DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: stream.CachedInfo().State.LastSeq + 1})
		if err != nil {
			return err
		}
		messages, err := consumer.Messages()
		if err != nil {
			return err
		}
		g.Go(func() error {
			defer messages.Stop()
			for {
				m, err := messages.Next(jetstream.NextContext(ctx))
				if err != nil {
					return err
				}
				number, err := natsNumber(m.Headers())
				if err != nil {
					return err
				}
				deliver(Message{number, m.Data()})
			}
		})
		err = observe.WaitFor(ctx, time.Minute, "the consumer of "+shard.stream()+" pulls", func() (string, error) {
			if info, err := consumer.Info(ctx); err != nil || info.NumWaiting == 0 {
				return fmt.Sprint("no request is waiting; error: ", err), nil
			}
			return "", nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Linearizable implements Store. A replica that lags may answer a direct get.
func (s *NATS) Linearizable() bool { return false }

// Close implements Store.
func (s *NATS) Close() {
	for _, conn := range s.conns {
		conn.Close()
	}
}
