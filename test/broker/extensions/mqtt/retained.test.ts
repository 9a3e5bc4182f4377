import { expect, test } from 'vitest'
import { digestRows } from '../../../../src/broker/foundation/metadata/table-rows.ts'
import { MqttRecord } from '../../../../src/broker/extensions/mqtt/records.ts'
import { RetainedMessages } from '../../../../src/broker/extensions/mqtt/retained.ts'
import type { MqttMessage } from '../../../../src/broker/extensions/mqtt/shapes.ts'
import { seededRandom } from '../../../../src/lib/prng.ts'
import { decodeRecord } from '../../../../src/message/record.ts'
import { recordOf, retainedOffsets } from './records.ts'

function metered() {
  const retained = new RetainedMessages()
  const usage = new Map<string, number>()
  retained.accounts.charge = (owner, bytes) => usage.set(owner, (usage.get(owner) ?? 0) + bytes)
  return { retained, usage }
}

test.each<[string, Partial<MqttMessage>]>([
  ['no properties', {}],
  ['all properties', { qos: 2, expirySeconds: 9, isUtf8: true, contentType: 'é', userProperties: [['a', 'b']] }],
  ['a topic that is too long for a property', { topic: 'é'.repeat(32_767), expirySeconds: 0 }],
  ['a separator in its topic', { topic: 'a\u0002b', correlationData: Buffer.of(1), responseTopic: 'r' }],
])('returns a message with %s as it was published, and predicts its size', (_, fields) => {
  const { retained, usage } = metered()
  const record = recordOf({ topic: 'a/b', ...fields }, 7)
  const original = new MqttRecord(record)
  const growth = retained.growth(original.topic ?? '', decodeRecord(record, 0))
  retained.set(record)
  const copy = new MqttRecord(retained.recordAt(7) ?? Buffer.alloc(0))
  expect([copy, copy.message(1_000)]).toEqual([original, original.message(1_000)])
  expect(usage.get('')).toBe(growth)
})

test('agrees with a map through replacements, deletions, expiry and restarts', () => {
  const random = seededRandom(1)
  const running = metered()
  const restarted = metered()
  const model = new Map<string, { queueOffset: number; payload: string; owner: string; expires: boolean }>()
  const disk = new Map<string, unknown>()
  for (let queueOffset = 0; queueOffset < 12_000; queueOffset++) {
    const topic = `fleet/${random.integer(0, queueOffset % 3 === 0 ? 5 : 1_500)}/state`
    const isDeleted = random.integer(0, 9) < (queueOffset > 9_000 ? 9 : 1)
    const payload = isDeleted
      ? ''
      : String(queueOffset).padEnd(queueOffset % 499 === 0 ? 20_000 : random.integer(1, 200))
    const payer = `user${random.integer(0, 2)}`
    const expires = queueOffset % 7 === 0
    const record = recordOf(
      { topic, payload: Buffer.from(payload), expirySeconds: expires ? 5 : undefined },
      queueOffset,
    )
    const isEnlarged = running.retained.growth(topic, decodeRecord(record, 0)) > 0
    const owner = isEnlarged ? payer : (model.get(topic)?.owner ?? '')
    for (const { retained } of [running, restarted]) {
      retained.accounts.payer = () => payer
      retained.set(record)
    }
    model.delete(topic)
    if (!isDeleted) model.set(topic, { queueOffset, payload, owner, expires })
    if (queueOffset % 1_000 < 999) continue

    for (const [key, value] of restarted.retained.takeChanges()) {
      if (value === undefined) disk.delete(key)
      else disk.set(key, structuredClone(value))
    }
    restarted.retained.load(disk)
    expect(digestRows(restarted.retained.rows())).toBe(digestRows(running.retained.rows()))
    const rows = [...model.values()]
    for (const { retained, usage } of [running, restarted]) {
      for (const filter of ['#', 'fleet/+/state']) {
        expect(retainedOffsets(retained, filter)).toEqual(rows.map((row) => row.queueOffset))
      }
      expect([...model.keys()].map((key) => retained.accounts.rowAt(key)?.owner)).toEqual(rows.map((row) => row.owner))
      const payloadAt = (at: number) => String(new MqttRecord(retained.recordAt(at) ?? record).message(1e6)?.payload)
      expect(rows.filter((row) => payloadAt(row.queueOffset) !== row.payload)).toEqual([])
      expect(retained.expired(5_999, Infinity)).toEqual([])
      expect(retained.expired(6_000, Infinity)).toEqual(rows.filter((row) => row.expires).map((row) => row.queueOffset))
      const left = new Map(usage)
      for (const row of retained.accounts.rows()) left.set(row.owner, (left.get(row.owner) ?? 0) - row.bytes)
      expect(new Set(left.values())).toEqual(new Set([0]))
    }
    const storedBytes = [...disk.values()].reduce<number>(
      (sum, row) => sum + (row instanceof Uint8Array ? row.length : 0),
      0,
    )
    expect(storedBytes).toBeLessThan(
      4_000 + [...running.usage.values()].reduce((sum, bytes) => sum + (4 / 3) * bytes, 0),
    )
    expect(disk.size).toBeLessThan(10 + storedBytes / 2_000)
  }
})
