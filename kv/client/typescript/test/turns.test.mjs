// Long transactions among writers that take no lock.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { all, open, unique } from './cluster.mjs'

for (const [way, count, slowMs] of [['gets', 100, 0], ['scan', 1000, 0], ['gets', 10, 600]]) {
  test(`a transaction over ${count} busy keys gets its turn (${way})`, async (t) => {
    const db = open(t), prefix = unique('turn'), keys = Array.from({ length: count }, (_, i) => `${prefix}/${i}`)
    await db.commit({ mutations: keys.map((key) => ({ key, value: '0' })) })
    let runs = 0, adds = 0, done = false
    const add = () => db.add(keys[adds++ % count], 1)
    const writer = (async () => { while (!done) await add() })()
    await db.txn(async (tx) => {
      assert.ok(++runs <= 4)
      const items = way === 'scan' ? await all(tx.scan({ prefix })) : []
      for (const key of way === 'gets' ? keys : []) {
        items.push(await tx.get(key))
        if (runs > 2 && slowMs) await sleep(slowMs) // longer in all than a lease
      }
      for (const { key, value } of items) tx.put(key, String(Number(value) + 1))
      await (runs <= 2 ? add() : sleep(200))
    }).finally(() => { done = true })
    await writer
    assert.equal((await db.getMany(keys)).reduce((sum, { value }) => sum + Number(value), 0), count + adds)
  })
}

test('a function that waits for a write to its own keys loses its turn', async (t) => {
  const db = open(t), key = unique('turn'), waits = []
  await db.txn(async (tx) => {
    tx.put(key, String((await tx.get(key))?.value))
    const began = performance.now()
    if (waits.length < 3) await db.add(key, 1)
    waits.push(performance.now() - began)
  })
  assert.ok(waits.length === 4 && waits[2] > 3000, String(waits))
  assert.equal(String((await db.get(key)).value), '3')
})

test('a function that stalls in each turn gives up', async (t) => {
  const db = open(t), key = unique('turn')
  await assert.rejects(db.txn(async (tx) => {
    tx.put(key, String((await tx.get(key))?.value))
    await db.add(key, 1)
  }), /after \d runs.*do its slow work before it begins/)
})
