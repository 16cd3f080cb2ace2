import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import test from 'node:test'
import { FollowState, SyncState } from 'vipkv'
import { checkout } from './cluster.mjs'

const samples = `${checkout}/chaos/suite/compat/testdata`

function assertKeeps(got, stored) {
  if (stored === null || typeof stored !== 'object') return assert.equal(got, stored)
  for (const name of Object.keys(stored)) assertKeeps(got[name], stored[name])
}

test('the states that released SDKs have stored load whole', () => {
  const devices = readdirSync(samples).filter((name) => name.startsWith('files-')).flatMap((name) =>
    Object.values(JSON.parse(execFileSync('tar', ['-xzOf', `${samples}/${name}`, 'contents.json'])).Files.Devices ?? {}))
  assert.ok(devices.length >= 3)
  for (const { sync, follow } of devices) {
    assertKeeps(SyncState.parse(JSON.stringify(sync)).toJSON(), sync)
    const loaded = FollowState.parse(JSON.stringify(follow)).toJSON()
    delete follow.delivered // only the Go SDK reads it
    assertKeeps(loaded, follow)
  }
})
