// Runs the unchanged suite of abstract-level, on a database that keeps its keys under a prefix.
const { randomUUID } = require('node:crypto')
const { AbstractIterator, AbstractLevel, AbstractSnapshot } = require('abstract-level')
const test = require('tape')
const { connect } = require('vipkv')

const after = (key) => Buffer.concat([key, Buffer.of(0)])

class Level extends AbstractLevel {
  /** The interface takes snapshots synchronously, so later writes wait until those have their timestamps. */
  #begun = Promise.resolve()

  constructor(client, options) {
    super({
      encodings: { buffer: true }, permanence: true, seek: true, has: true, implicitSnapshots: true, explicitSnapshots: true,
      createIfMissing: false, errorIfExists: false,
    }, options)
    this.client = client
    this.keyPrefix = Buffer.from(`level/${randomUUID()}/`)
  }

  full(key) {
    return Buffer.concat([this.keyPrefix, key])
  }

  moment(options) {
    if (options?.snapshot) return options.snapshot.at
    const at = this.client.begin()
    this.#begun = Promise.allSettled([this.#begun, at])
    return at
  }

  span(o) {
    return {
      prefix: this.keyPrefix,
      start: 'gte' in o ? this.full(o.gte) : 'gt' in o ? after(this.full(o.gt)) : undefined,
      end: 'lte' in o ? after(this.full(o.lte)) : 'lt' in o ? this.full(o.lt) : undefined,
    }
  }

  async _get(key, o) { return (await this.client.get(this.full(key), { at: await o.snapshot?.at }))?.value }
  async _getMany(keys, o) { return (await this.client.getMany(keys.map((k) => this.full(k)), { at: await o.snapshot?.at })).map((item) => item?.value) }
  async _has(key, o) { return await this._get(key, o) !== undefined }
  async _hasMany(keys, o) { return (await this._getMany(keys, o)).map((value) => value !== undefined) }
  async _put(key, value) { await this.#begun.then(() => this.client.put(this.full(key), value)) }
  async _del(key) { await this.#begun.then(() => this.client.delete(this.full(key))) }

  async _batch(operations) {
    await this.#begun
    await this.client.txn((tx) => {
      for (const { type, key, value } of operations) {
        if (type === 'put') tx.put(this.full(key), value)
        else tx.delete(this.full(key))
      }
    })
  }

  async _clear(o) {
    await this.#begun
    if (o.limit < 0 && !o.snapshot) return void await this.client.deleteRange(this.span(o))
    const doomed = this.client.scan({ ...this.span(o), reverse: o.reverse, limit: o.limit < 0 ? undefined : o.limit, at: await o.snapshot?.at })
    for await (const { key } of doomed) await this.client.delete(key)
  }

  _iterator(o) { return new Iterator(this, o) }
  _snapshot(o) { return Object.assign(new AbstractSnapshot(o), { at: this.moment() }) }
}

class Iterator extends AbstractIterator {
  #items

  constructor(db, o) {
    super(db, o)
    Object.assign(this, { span: db.span(o), reverse: o.reverse, at: db.moment(o) })
    this.#items = this.#scan(this.span)
  }

  async *#scan(span) {
    if (span) yield* this.db.client.scan({ ...span, reverse: this.reverse, at: await this.at })
  }

  async _next() {
    const { value: item } = await this.#items.next()
    return item && [item.key.subarray(this.db.keyPrefix.length), item.value]
  }

  _seek(target) {
    const key = this.db.full(target), { start, end } = this.span
    const outside = start && key.compare(start) < 0 || end && key.compare(end) >= 0
    this.#items = this.#scan(outside ? undefined : { ...this.span, ...this.reverse ? { end: after(key) } : { start: key } })
  }
}

import('./cluster.mjs').then(({ demo, patienceMs }) => {
  const client = connect({ endpoints: demo.endpoints, credential: demo.credential, timeoutMs: patienceMs })
  require('abstract-level/test')({ test, factory: (options) => new Level(client, options) })
  test.onFinish(() => client.close())
})
