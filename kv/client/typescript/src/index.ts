export { type Annotation, type AnnotationChanges, type AnnotationSet, applyAnnotations } from './annotations.js'
export type { CallOptions, Data, WriteOptions } from './args.js'
export type { AnnotatedTarget, AnyChange, Batch, Change, ChangesOptions, ChangesPage, Target, WatchOptions, WithAnnotations } from './changes.js'
export { Client, connect, type ConnectOptions } from './client.js'
export { type Commit, type Committed, type Mutation, UnresolvedError, type Written } from './commit.js'
export { BatchError, type FailureAction, type FailurePolicy } from './consume-failure.js'
export type { ConsumeOptions } from './consume.js'
export type { Badge } from './badge.js'
export type { Conversation, HistoryOptions, HistoryPage, HistoryPageOptions, InboxOptions, InboxPage, InboxPageOptions } from './conversation-pages.js'
export type { MemberChanges, MemberCondition, MembersChanged, NewMember, Send, SendOptions, Sent, SetMembers } from './conversation-writes.js'
export type { AnnotateOptions, Conversations, ImportedRecord, MembersOptions } from './conversations.js'
export { type Credential, signToken, type TokenOptions } from './credential.js'
export {
  AmbiguousError, BelowFloorError, BelowSafePointError, ClosedError, type Code, ConditionFailedError, DeadlockError, DiskFullError,
  GapError, IntegrityError, InvalidArgumentError, KeyUnavailableError, NotFoundError, NotLeaderError, NotMemberError, NotNumberError,
  NotPrimaryError, NotSenderError, PermissionDeniedError, QuotaFullError, ReadOnlyError, RequestOutsideWindowError, RequestReusedError,
  StaleEpochError, StreamConflictError, TailFullError, TenantStateError, ThrottledError, TimeoutError, TooLargeError, UnauthenticatedError,
  UnavailableError, UntrustedServerError, VipkvError,
} from './errors.js'
export type { FollowOptions } from './follow.js'
export type { AddOptions, Counted, DeleteOptions, PutOptions, ReadOptions } from './keys.js'
export { isHidden, type MemberState, type Notice, type SeqRange, type StateChange } from './member-state.js'
export type { Item, ScanOptions, Span } from './reads.js'
export type { Append, Appended, EpochOptions, Expectations, Head, Member, NewRecord, StreamRecord } from './records.js'
export type { AppendOptions, RecordsOptions, RecordsPage, Streams } from './streams.js'
export { FollowState, type SyncPosition, SyncState } from './sync-state.js'
export type { SyncOptions, Update } from './sync.js'
export { applyThreads, type HistoryFilter, type Thread, threadLabel } from './threads.js'
export type { Tx, TxnResult } from './txn.js'
