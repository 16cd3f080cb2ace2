// The compiler checks this file against the installed package. It is not run.
import { MessagesAnnotation, StateGraph } from '@langchain/langgraph'
import { Server } from 'socket.io'
import { type AnnotatedTarget, type AnyChange, applyThreads, type Change, connect, FollowState, isHidden, type Thread, threadLabel, UnresolvedError } from 'vipkv'
import { VipkvSaver } from 'vipkv/langgraph'
import { createAdapter } from 'vipkv/socket.io'

export async function application(): Promise<string[]> {
  const db = connect(), seen: string[] = []
  new Server({ adapter: createAdapter(db) })
  new StateGraph(MessagesAnnotation).compile({ checkpointer: new VipkvSaver(db) })
  const item = await db.get('k')
  await db.put('k', 'v', { ifVersion: item?.version, ifAbsent: !item })
  // @ts-expect-error a version is a bigint
  await db.put('k', 'v', { ifVersion: 5 })
  try {
    seen.push((await db.txn(async (tx) => String((await tx.get('k'))?.value))).value)
  } catch (err) {
    if (err instanceof UnresolvedError) await err.resolve()
  }
  for await (const { changes } of db.watch({ streamPrefix: 'room/', members: true })) {
    for (const change of changes) if (change.kind === 'append') seen.push(change.record.sender)
  }
  return seen
}

/** Only a target that asks for annotations gets their kind of change. */
export async function annotations(plain: (changes: Change[]) => void): Promise<void> {
  const db = connect(), room = { stream: 'room/1' }, annotated: AnnotatedTarget = { ...room, annotations: true }
  const seqs = (changes: AnyChange[]): number[] => changes.flatMap((c) => c.kind === 'annotation' ? [c.annotation.seq] : [])
  plain((await db.changes(room)).changes)
  for await (const { changes } of db.watch(room)) plain(changes)
  void db.consume(room, { cursor: 'c' }, (_, changes) => { plain(changes) })

  seqs((await db.changes(annotated)).changes)
  for await (const { changes } of db.watch({ streamPrefix: 'room/', annotations: true })) seqs(changes)
  void db.consume(annotated, { cursor: 'c' }, (_, changes) => seqs(changes))
  // @ts-expect-error the page may have annotations
  plain((await db.changes(annotated)).changes)
  // @ts-expect-error so may the batch of a watch
  for await (const { changes } of db.watch(annotated)) plain(changes)
  // @ts-expect-error and that of a consumer
  void db.consume(annotated, { cursor: 'c' }, (_, changes) => { plain(changes) })
}

export async function threads(byRoot: Map<number, Thread>): Promise<void> {
  const db = connect(), c = db.conversations
  const { sent } = await db.txn((tx) => { tx.send('room', 'ada', 'hi', { labels: [threadLabel(1)], quiet: true, notify: ['bob'] }) })
  // @ts-expect-error a send in a transaction has no signal of its own
  await db.txn((tx) => { tx.send('room', 'ada', 'hi', { signal: AbortSignal.abort() }) })
  // @ts-expect-error only a page has threads
  c.history('room', 'ada', { replies: true })
  for await (const update of c.followInbox('ada', new FollowState(), { replies: true })) {
    if (!isHidden(update.member, sent?.[0]?.seq ?? 0)) applyThreads(update, byRoot)
  }
}
