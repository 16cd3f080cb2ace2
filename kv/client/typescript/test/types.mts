// The compiler checks this file against the installed package. It is not run.
import { MessagesAnnotation, StateGraph } from '@langchain/langgraph'
import { Server } from 'socket.io'
import { connect, UnresolvedError } from 'vipkv'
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
