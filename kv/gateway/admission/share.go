package admission

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/tenant/quota"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/callinfo"
	"github.com/vipkv/vipkv/proto/phase"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Share tracks the resources that one call holds. Only the goroutine that executes the call uses it, except that in a
// streaming call, one goroutine may charge requests while another one charges answers. Any goroutine may call StepAside.
type Share struct {
	control *Control
	call    Call
	// Principal is the authenticated caller. It is the zero value for a public method.
	Principal authz.Principal
	// Request is the decoded request, for the audit log. It must be set if Rule.Manages is true.
	Request any
	// Rule is the authorisation rule of the called method.
	Rule authz.Rule

	owner                  // the party that pays for the call, and its pool
	stripe        *stripe  // of that pool, for all charges of the call
	holdsSlot     bool     // the call holds a slot
	slot          resource // the kind of slot: slots, pipes, firstLocks or furtherLocks
	requestCharge int64    // bytes charged for the newest message received
	holdsTurn     bool     // the call holds one of its party's turns (see takeTurn)
	holdsUserTurn bool     // see takeTurn
	holdsSoleTurn bool     // see takeTurn
	large         bool     // see IsLarge
	asideCharge   int64    // bytes that StepAside has moved out of requestCharge
	// asideMu guards requestCharge, asideCharge and the turns once the request is decoded.
	asideMu sync.Mutex

	predicted    bool  // answerCharge is an estimate made by ExpectPredicted
	answerCharge int64 // bytes charged by Expect, until the answer is ready

	receivedBytes, sentBytes int // bytes of all messages of the call, for the metrics

	load loadShare
	bill quota.Call
	act  *act.Act // the audit record of an administrative call; see beginRecord
	// refused is whose credential or token enter has verified and refused, for the audit record.
	refused authz.Principal

	// For Config.Monitor; see Ended.
	cause      error
	batch      *vipkvpb.BatchAppendResponse
	authorized any
	times      *phase.Times
	weight     int
	id         callinfo.ID // see callID

	// lookup receives the result of the credential lookup that recheckCredential started. It is nil
	// if no lookup is pending.
	lookup chan error
	// retiredAt is the time at which the credential of a shared pipe was found to be invalid, or zero.
	retiredAt time.Time
}

// enter authenticates the caller, checks that it may call the method, and takes a slot for the call.
func (s *Share) enter(ctx context.Context, began time.Time) error {
	if err := ctx.Err(); err != nil { // the caller has left
		return err
	}
	c := s.control
	if s.Rule.Public {
		if err := s.takeSlot(c.anonymousOwner(s.call.From)); err != nil {
			return err
		}
		return s.chargeArrived()
	}
	p, err, cached := c.cfg.Authenticator.AuthenticateCached(s.call.Credential)
	if !cached {
		p, err = c.lookUp(ctx, s.call)
	}
	if err != nil {
		if refused, ok := errors.AsType[*authz.RefusedError](err); ok {
			s.refused, err = refused.Holder, refused.Err
		}
		return err
	}
	s.Principal = p
	if err := s.Rule.Check(p, s.call.Method); err != nil {
		return err
	}
	payer := owner{c.tenants, party{tenant: p.Tenant(), user: p.User()}}
	if p.Role().IsOperator() {
		payer = owner{c.operators, party{readOnly: p.Role() != authz.RoleAdmin}}
	}
	if from := s.call.From; from != nil && from.owner.Load() == nil && !from.setOwner(payer) {
		return c.throttled(connections)
	}
	if s.Rule.SharesPipe {
		payer.pool = c.sharedPipes
	}
	if p.Role() == authz.RoleTenant {
		if err := s.screen(ctx, began); err != nil {
			return err
		}
	}
	if err := s.takeSlot(payer); err != nil {
		return err
	}
	if err := s.chargeArrived(); err != nil {
		return err
	}
	if p.Role() != authz.RoleTenant {
		return nil
	}
	if err := s.checkGeneration(); err != nil {
		return err
	}
	if err = c.cfg.Active(ctx, p.Tenant()); err == nil && !s.Rule.OpensPipe {
		if err := s.checkWritable(); err != nil {
			return err
		}
		s.bill, err = c.cfg.Quotas.Begin(ctx, p.Tenant(), p.User(), s.call.Method)
	}
	return err
}

// Authorize returns a *authz.DeniedError unless the caller's role permits all that the decoded request asks for. Every
// protocol must call it for each request, before it carries out any part of the request. It also waits until the node
// has room for the call, and charges the request to the tenant's quota. It returns the errors of fair.Scheduler.Start and
// of quota.Call.Charge.
func (s *Share) Authorize(request any) error {
	if err := s.Rule.CheckRequest(s.Principal, s.call.Method, request); err != nil {
		return err
	}
	if !s.call.Stream { // a stream would keep its message in memory after the charge has ended
		s.authorized = request
	}
	if s.Rule.Manages || s.Rule.Bulk {
		if err := s.beginRecord(request); err != nil {
			return err
		}
	}
	s.noteErasure(request)
	if err := s.startRunning(request); err != nil {
		return err
	}
	return s.bill.Charge(request)
}

// Answered adds the answer of a unary call to its price. Every protocol must call it before it encodes the answer.
func (s *Share) Answered(answer any) {
	s.stopRunning(true) // a client that reads slowly must not count as load
	if s.act != nil {
		s.noteAnswer(answer)
	}
	s.bill.Answered(answer)
	if batch, ok := answer.(*vipkvpb.BatchAppendResponse); ok {
		s.batch = batch
	}
}

// anonymousOwner returns the owner that pays for an anonymous call. The party is the caller's address, which is empty
// for a caller in this process.
func (c *Control) anonymousOwner(from *Connection) owner {
	if from == nil {
		return owner{pool: c.anonymous}
	}
	return owner{c.anonymous, party{address: from.address}}
}

// lookUp authenticates a credential that is not cached. Meanwhile the call holds a slot in the anonymous pool, charged
// to the caller's address.
func (c *Control) lookUp(ctx context.Context, call Call) (authz.Principal, error) {
	share := Share{control: c, call: call}
	defer share.end()
	payer := c.anonymousOwner(call.From)
	payer.party.looksUp = true
	if err := share.takeSlot(payer); err != nil {
		return authz.Principal{}, err
	}
	if err := share.holdArrived(); err != nil {
		return authz.Principal{}, err
	}
	return c.cfg.Authenticator.Authenticate(ctx, call.Credential)
}

// takeSlot counts the call as in progress for the owner. A call that opens a pipe is charged to the resource pipes
// instead, because a pipe may stay open while it carries no calls. takeSlot also refuses the call if the party's
// unsent answers exceed its quota.
func (s *Share) takeSlot(by owner) error {
	if s.Rule.OpensPipe {
		s.slot = pipes
	}
	s.stripe = by.pool.stripes.Nearby()
	if !by.pool.takeIn(s.stripe, by.party, s.slot, 1) {
		return s.control.throttled(s.slot)
	}
	s.owner, s.holdsSlot = by, true
	if !by.pool.takeIn(s.stripe, by.party, unsent, 0) {
		return s.control.throttled(unsent)
	}
	return nil
}

// WaitForLock records that the call is going to wait for an advisory lock; it does not block. The call gives up its
// ordinary slot, and is counted under a separate limit for waiting calls. Otherwise waiting calls could take all slots,
// and the lock's holder could neither commit nor release the lock.
//
// holdsOthers is true if the caller already holds other locks. Such calls have a limit of their own. With a single
// limit, the calls that wait for a transaction's locks could use it up. That transaction could then not request its
// next lock, and so could not finish.
func (s *Share) WaitForLock(holdsOthers bool) error {
	r := firstLocks
	if holdsOthers {
		r = furtherLocks
	}
	if !s.pool.takeIn(s.stripe, s.party, r, 1) {
		return s.control.throttled(r)
	}
	s.pool.addIn(s.stripe, s.party, s.slot, -1)
	s.slot = r
	if s.holdsTurn && s.leavesRoom() { // the lock's holder may have large requests too
		s.releaseTurn()
	}
	return nil
}

// end releases everything that the call holds, except its answers: they stay charged until they are sent.
func (s *Share) end() {
	if s.holdsSlot {
		s.ReleaseRequest()
		s.pool.addIn(s.stripe, s.party, unsent, -s.answerCharge)
		s.pool.addIn(s.stripe, s.party, s.slot, -1)
		s.holdsSlot = false
	}
}

// Receive charges a message of n bytes before it is read. The charge is released by ReleaseRequest, by the next
// Receive, or at the end of the call.
func (s *Share) Receive(n int) error {
	s.ReleaseRequest()
	if limit := s.requestBytesMax(); n > limit {
		return rpcerr.TooLarge("request", n, limit)
	}
	if err := s.weigh(int64(n)); err != nil {
		return err
	}
	if !s.pool.takeIn(s.stripe, s.party, received, int64(n)) {
		return s.control.throttled(received)
	}
	s.requestCharge = int64(n)
	s.receivedBytes += n
	return nil
}

// requestBytesMax returns the size of the largest request of this call.
func (s *Share) requestBytesMax() int {
	if s.Principal == (authz.Principal{}) {
		return publicBytesMax
	} else if m := s.call.Method; m == vipkvpb.KV_Commit_FullMethodName || m == vipkvpb.KV_CommitWithConversations_FullMethodName ||
		m == vipkvpb.KV_Lock_FullMethodName {
		return commitBytesMax
	}
	return RequestBytesMax
}

// ReceiveCalls is like Receive, but for a message on a pipe. Refusing such a message would end the whole pipe, so if
// the party's quota is used up, ReceiveCalls waits instead. It fails only if the message is too large, the credential
// is no longer valid, or ctx ends.
//
// The charge includes the memory for decoding. For other messages, ChargeDecoding charges that memory in a second step.
// With two separate charges, pipes could deadlock, each holding the first charge while waiting for the second.
func (s *Share) ReceiveCalls(ctx context.Context, n int) error {
	s.ReleaseRequest()
	if n > RequestBytesMax {
		return rpcerr.TooLarge("request", n, RequestBytesMax)
	}
	if err := s.recheckCredential(ctx); err != nil && !s.retire(err) {
		return err
	}
	if s.Retired() && time.Since(s.retiredAt) > retirementTimeout {
		return status.Error(codes.Unauthenticated, "the credential that opened the pipe is no longer valid")
	}
	// An encoded call has at least 2 bytes, so the message holds at most n/2 calls.
	charge := int64(n) + int64(min(n/2, pipeCallsMax))*ObjectBytes
	for !s.pool.takeIn(s.stripe, s.party, received, charge) {
		if err := s.control.cfg.Wait.Sleep(ctx, readPause); err != nil {
			return err
		}
	}
	s.requestCharge = charge
	return nil
}

// recheckCredential fails if the credential of a pipe is known to be no longer valid. If the credential is not cached,
// recheckCredential starts a lookup in the background, and checks the result when a later message arrives. Each call on
// the pipe is authenticated as well, but that is not enough: a message may hold only cancellations, which are not
// authenticated.
func (s *Share) recheckCredential(ctx context.Context) error {
	select {
	case err := <-s.lookup:
		s.lookup = nil
		if status.Code(err) == codes.Unauthenticated {
			return err
		}
	default:
	}
	_, err, cached := s.control.cfg.Authenticator.AuthenticateCached(s.call.Credential)
	if !cached && s.lookup == nil {
		control, call, result := s.control, s.call, make(chan error, 1)
		s.lookup = result
		control.cfg.Wait.Go(func() { // ends with ctx at the latest
			_, err := control.lookUp(ctx, call)
			result <- err
		})
	}
	return err
}

// ChargeDecoding charges the extra memory for decoding the newest message. countObjects returns the number of the
// message's objects (nested messages and list elements). The encoded size does not cover that memory: an empty object
// has only two bytes on the wire. The charge is released together with the message's charge.
//
// If the message is large, ChargeDecoding first waits for a turn (see takeTurn).
func (s *Share) ChargeDecoding(ctx context.Context, countObjects func() (int, error)) error {
	if s.requestCharge >= largeBytes { // even counting the objects is expensive
		if err := s.takeTurn(ctx); err != nil {
			return err
		}
	}
	objects, err := countObjects()
	if err == nil {
		err = s.weigh(s.requestCharge + int64(objects)*ObjectBytes)
	}
	if err == nil && objects >= largeObjects {
		err = s.takeTurn(ctx)
	}
	if err != nil {
		return err
	}
	if s.Rule.OpensPipe { // ReceiveCalls has already charged the memory for decoding
		if objects > pipeCallsMax {
			return rpcerr.TooLarge("calls of a message", objects, pipeCallsMax)
		}
		return nil
	}
	if objects > objectsMax {
		return rpcerr.TooLarge("nested messages and list elements", objects, objectsMax)
	}
	n := int64(objects) * ObjectBytes
	if !s.pool.takeIn(s.stripe, s.party, received, n) {
		return s.control.throttled(received)
	}
	s.requestCharge += n
	return nil
}

// ReleaseRequest releases the charge of the newest message.
func (s *Share) ReleaseRequest() {
	s.asideMu.Lock()
	defer s.asideMu.Unlock()
	s.releaseTurn()
	s.pool.addIn(s.stripe, s.party, received, -s.requestCharge)
	s.pool.add(s.party, setAside, -s.asideCharge)
	s.requestCharge, s.asideCharge = 0, 0
}

// Expect charges n bytes for an answer before the call executes. This way the node does not prepare many answers only
// to refuse them afterwards. Share.Answer later replaces this charge with one for the real size.
func (s *Share) Expect(n int) error {
	if !s.pool.takeIn(s.stripe, s.party, unsent, int64(n)) {
		return s.control.throttled(unsent)
	}
	s.answerCharge += int64(n)
	return nil
}

// ExpectPredicted is Expect for an answer of unknown size. It estimates the size from the party's last answers to
// reads.
func (s *Share) ExpectPredicted() error {
	s.predicted = true
	return s.Expect(s.pool.predictedBytes(s.party))
}

// ExpectPage is Expect for a page of results, which the node may shorten. n is the requested size in bytes. ExpectPage
// returns the allowed size, which is less than n if little of the party's quota for answers is left.
func (s *Share) ExpectPage(n int) (int, error) {
	n = min(n, max(pageBytesMin, int(s.pool.room(s.party, unsent)/pageQuotaDivisor)))
	return n, s.Expect(n)
}
