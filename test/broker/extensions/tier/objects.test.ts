/** The objects of tiered storage, without a broker: trees of catalogs, claims, the manifest and the page cache. */
import { describe, expect, test } from 'vitest'
import { collectGarbage } from '../../../../src/broker/extensions/tier/claims.ts'
import { ManifestTable, TieredTopics } from '../../../../src/broker/extensions/tier/manifest.ts'
import { keyHash, type ObjectRef, PAGE_BYTES } from '../../../../src/broker/extensions/tier/objects.ts'
import { PageCache } from '../../../../src/broker/extensions/tier/page-cache.ts'
import { Pruner } from '../../../../src/broker/extensions/tier/pruner.ts'
import { TierReader } from '../../../../src/broker/extensions/tier/reader.ts'
import { Remote } from '../../../../src/broker/extensions/tier/remote.ts'
import { Session } from '../../../../src/broker/extensions/tier/session.ts'
import { childrenWithKey, locate, type Read } from '../../../../src/broker/extensions/tier/tree.ts'
import { dataBytes } from '../../../../src/broker/foundation/common/budgets.ts'
import { COMMAND_BYTES_MAX } from '../../../../src/broker/foundation/limits/row-owners.ts'
import { trusted } from '../../../../src/broker/foundation/common/commands.ts'
import type { Command } from '../../../../src/broker/foundation/common/ports.ts'
import { present } from '../../../../src/lib/assert.ts'
import { systemClock } from '../../../../src/lib/clock.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { RateLimitedLogger } from '../../../../src/lib/rate-limited-logger.ts'
import { encodeProperties } from '../../../../src/message/properties.ts'
import { recordQueueOffset } from '../../../../src/message/record.ts'
import { recordLength, writeRecord } from '../../../../src/message/record-writer.ts'
import { javaHashCode } from '../../../../src/message/tags-code.ts'
import { MemoryStore } from '../../../../testkit/object-store/memory-store.ts'
import { QueueView } from '../../../../src/store/consumequeue/queue-view.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'

const host = { ip: Uint8Array.of(127, 0, 0, 1), port: 1 }
const series = (queueId: number) => ({ topicId: 1, queueId, generation: 0 })

/** A group whose commands are applied at once. `from` is the group of whose backup it is restored. */
function group(store: MemoryStore, from?: { manifest: ManifestTable; tieredTopics: TieredTopics }) {
  const tieredTopics = new TieredTopics()
  const backups = { sinceMs: Infinity }
  const manifest = new ManifestTable(tieredTopics, fakeDeps(backups))
  manifest.load(from?.manifest.rows() ?? [])
  tieredTopics.load(from?.tieredTopics.rows() ?? [])
  const time = { nowMs: 1_000 }
  const clock = { ...systemClock, nowMs: () => time.nowMs }
  const warnings = new RateLimitedLogger({ clock, log: silentLog })
  const remote = new Remote(
    fakeDeps({
      manifest,
      tieredTopics,
      clock,
      warnings,
      options: { tierUrl: '/' },
      openObjectStore: async () => store,
    }),
  )
  const command = async <Result>({ op, args }: Command<Result>): Promise<Result> => {
    expect(dataBytes(args)).toBeLessThanOrEqual(COMMAND_BYTES_MAX)
    return trusted(manifest.apply(op, args, { timestampMs: time.nowMs }))
  }
  const replica = { clusterId: from === undefined ? 'original' : 'restored' }
  const deps = { manifest, remote, clock, replica, random: systemRandom, proposals: { command } }
  const begin = () => Session.begin(fakeDeps({ ...deps, term: { isCurrent: true }, identity: { brokerName: 'a' } }))
  const floors = new Map<number, number>()
  const queue = (_topic: string, queueId: number) => new QueueView(floors.get(queueId) ?? 0, Infinity)
  const pruner = new Pruner(
    fakeDeps({
      tieredTopics,
      remote,
      clock,
      store: { queue },
      periodMs: () => Infinity,
    }),
  )
  let offset = 0

  async function pack(session: Session, messages: readonly (readonly [queueId: number, queueOffset: number])[]) {
    const builder = session.newPack()
    for (const [queueId, queueOffset] of messages) {
      const properties = encodeProperties([
        ['KEYS', `${queueId}/${queueOffset}`],
        ['TAGS', 'common'],
      ])
      const head = { topic: 'T', queueId, sysFlag: 0, bornTimestampMs: 0, bornHost: host, storeHost: host }
      const draft = {
        ...head,
        reconsumeTimes: 0,
        preparedTransactionOffset: 0,
        flag: 0,
        body: Buffer.alloc(8),
        properties,
      }
      const record = Buffer.alloc(recordLength(draft))
      offset += record.length
      writeRecord(draft, record, 0, { queueOffset, offset, storeTimestampMs: time.nowMs })
      builder.add(series(queueId), record, 0)
    }
    return session.writePack(builder)
  }

  async function upload(session: Session, messages: Parameters<typeof pack>[1]): Promise<void> {
    await session.commit({ track: ['T'], upload: { from: 0, to: offset, packs: [await pack(session, messages)] } })
    while (pruner.nextRun(manifest.roots) >= 0) await pruner.combine(session)
  }

  async function clean(): Promise<number> {
    await pruner.sweep(await begin(), async () => {})
    const session = await begin()
    await session.publish()
    return (await collectGarbage(remote, session.manifest.prefix, session.claim, () => true)).deleted
  }

  const first = async (queueId: number, queueOffset: number, read: Read = remote.read) =>
    (await locate(read, manifest.roots, series(queueId), queueOffset))?.first
  return { manifest, tieredTopics, remote, time, floors, backups, command, begin, pack, upload, clean, first }
}

const objectsIn = ({ objects }: MemoryStore): number =>
  [...objects.keys()].filter((key) => key.includes('/objects/')).length

test('an upload with messages of 100,000 topics can be committed', async () => {
  const { tieredTopics, manifest, begin, pack } = group(new MemoryStore(systemClock))
  const session = await begin()
  await session.publish()
  const sizes = Array.from({ length: 100_000 }, (_, id) => [String(id).padEnd(100, 'x'), id, 1, 200] as const)
  for (const [topic, id] of sizes) tieredTopics.set(topic, { id, uploadedOffset: 0, queues: {}, messages: 0, bytes: 0 })
  await session.commit({ upload: { from: 0, to: 1, packs: [await pack(session, [[0, 0]])] }, sizes })
  expect([manifest.roots.length, tieredTopics.uploadedOffset]).toEqual([1, 1])
  expect([...tieredTopics.all()].every(([, { bytes }]) => bytes === 200)).toBe(true)
})

/** Looks up the oldest of 5,000 messages with one tag. */
async function lookups() {
  const tiered = group(new MemoryStore(systemClock))
  await tiered.upload(
    await tiered.begin(),
    Array.from({ length: 5_000 }, (_, at) => [0, at]),
  )
  // Reads wait without a deadline, so that the result does not depend on the speed of the machine.
  const clock = { ...systemClock, after: () => ({ cancel() {} }) }
  const deps = {
    ...tiered,
    clock,
    options: { tierCacheBytes: 2 ** 24 },
    store: { logStart: Infinity, queue: () => new QueueView(0, Infinity) },
  }
  const reader = new TierReader(fakeDeps({ ...deps, cache: new PageCache(fakeDeps(deps)) }))
  const query = { topic: 'T', key: 'common', isTag: true, beginMs: 0, endMs: Infinity, maxCount: 64 }
  return (owner: string) => reader.byKey({ ...query, owner }, (record) => recordQueueOffset(record, 0) === 0)
}

describe('a lookup among thousands of messages with its tag', () => {
  test('finds the oldest', async () => {
    expect(await (await lookups())('honest')).toHaveLength(1)
  })

  test('is refused if its owner has many in progress, and that of another owner is not', async () => {
    const find = await lookups()
    const hostile = Promise.allSettled(Array.from({ length: 10 }, () => find('hostile')))
    expect(await find('honest')).toHaveLength(1)
    expect((await hostile).filter(({ status }) => status === 'fulfilled')).toHaveLength(4)
    expect(await find('hostile')).toHaveLength(1)
  })
})

test('the manifest and the reads of a search grow with the logarithm of the packs, also for an idle queue', async () => {
  const store = new MemoryStore(systemClock)
  const { manifest, remote, begin, upload, first, floors, clean } = group(store)
  const session = await begin()
  for (let at = 0; at < 1_100; at++) {
    await upload(
      session,
      at % 500 === 3
        ? [
            [0, at],
            [1, (at - 3) / 500],
          ]
        : [[0, at]],
    )
  }
  expect(manifest.roots.map(({ level }) => level)).toEqual([2, 1, 1, ...Array<number>(12).fill(0)])

  for (const [queueId, queueOffset] of [
    [0, 0],
    [0, 517],
    [0, 1_099],
    [1, 0],
    [1, 1],
    [1, 2],
  ] as const) {
    const visited = new Set<string>()
    const read: Read = (ref, ...range) => remote.read(visited.add(ref.key) && ref, ...range)
    expect(await first(queueId, queueOffset, read)).toBe(queueOffset)
    expect(visited.size).toBeLessThan(20)
  }
  expect([await first(0, 1_100), await first(2, 0)]).toEqual([undefined, undefined])
  const catalog = present(manifest.roots[1], 'a catalog of packs')
  expect(await childrenWithKey(remote.read, catalog, keyHash(1, javaHashCode('0/1030'), false))).toHaveLength(1)

  floors.set(0, 1_000)
  await clean()
  expect([await first(0, 0), await first(1, 0), await first(1, 1)]).toEqual([1_000, 0, 1])
  // 100 packs of queue 0, two that were rewritten for queue 1, and their six catalogs.
  expect([objectsIn(store), manifest.roots.reduce((sum, { objects }) => sum + objects, 0)]).toEqual([108, 108])
})

test('the bytes of another object are not accepted', async () => {
  const store = new MemoryStore(systemClock)
  const { manifest, begin, upload, first } = group(store)
  const session = await begin()
  for (const at of [1, 2]) await upload(session, [[0, at]])
  const [a = '', b = ''] = manifest.roots.map(({ key }) => key)
  store.objects.set(a, present(store.objects.get(b), 'a pack'))
  await expect(first(0, 1)).rejects.toMatchObject({ code: 'TIER_CORRUPT' })
  expect(await first(0, 2)).toBe(2)
})

describe('garbage collection', () => {
  test('takes the objects of an ended session, which cannot be committed any more, and leaves those of a later one', async () => {
    const store = new MemoryStore(systemClock)
    const { remote, begin, pack, command, manifest } = group(store)
    const old = await begin()
    const stale = old.manifest
    const late = await pack(old, [[0, 0]])
    const next = await begin()
    const pending = await pack(next, [[0, 0]])
    const change = {
      table: 'tier',
      op: 'change',
      args: [stale.epoch, stale.sequence, { upload: { from: 0, to: 1, packs: [late] } }],
    }
    expect([await command(change), manifest.roots]).toEqual([false, []])
    // The deposed leader collects with its old claim.
    expect(await collectGarbage(remote, stale.prefix, old.claim, () => true)).toMatchObject({ deleted: 0 })
    expect(await collectGarbage(remote, stale.prefix, next.claim, () => true)).toMatchObject({ deleted: 1 })
    expect([store.objects.has(late.key), store.objects.has(pending.key)]).toEqual([false, true])
  })

  test('keeps every state since a backup until its hold ends', async () => {
    const store = new MemoryStore(systemClock)
    const { begin, upload, command, floors, clean, time } = group(store)
    await upload(await begin(), [[0, 0]])
    await command({ table: 'tier', op: 'hold', args: [60_000] })
    await upload(await begin(), [[0, 1]])
    floors.set(0, 2)
    expect(await clean()).toBe(0)
    time.nowMs += 60_001
    expect(await clean()).toBe(2)
  })

  test('keeps the objects of a backup after its hold has ended, until its store no longer has it', async () => {
    const { begin, upload, command, floors, clean, time, backups } = group(new MemoryStore(systemClock))
    const times: number[] = []
    for (const queueOffset of [0, 1]) {
      await upload(await begin(), [[0, queueOffset]])
      await command({ table: 'tier', op: 'hold', args: [60_000] })
      times.push(time.nowMs)
      backups.sinceMs = Math.min(...times)
      floors.set(0, queueOffset + 1)
      time.nowMs += 600_000
      expect(await clean()).toBe(0)
    }
    for (const sinceMs of [...times.slice(1), Infinity]) {
      backups.sinceMs = sinceMs
      expect(await clean()).toBe(1)
    }
  })

  test('of a group, its restored copy and another cluster never takes what one of the others needs', async () => {
    const store = new MemoryStore(systemClock)
    const original = group(store)
    const stranger = group(store)
    for (const one of [original, stranger]) for (const at of [0, 1]) await one.upload(await one.begin(), [[0, at]])
    const copy = group(store, original)
    await copy.clean()
    await original.upload(await original.begin(), [[0, 2]])
    await copy.upload(await copy.begin(), [[0, 2]])
    original.floors.set(0, 1)
    expect([await original.clean(), await copy.clean(), await copy.first(0, 0)]).toEqual([0, 0, 0])
    copy.floors.set(0, 3)
    // Its own pack, and the one that both have given up.
    expect(await copy.clean()).toBe(2)
    expect([await original.first(0, 1), await original.first(0, 2), await stranger.first(0, 0)]).toEqual([1, 2, 0])
  })
})

const ref = (key: string): ObjectRef => {
  const counts = { level: 0, from: 0, to: 0, minMs: 0, maxMs: 0, writtenMs: 0, entries: 0, keys: 0 }
  return { ...counts, key, length: 2 ** 30, objects: 1, storedBytes: 0 }
}

describe('the page cache', () => {
  test('serves another owner at once while one has a thousand reads waiting, and stays within its size', async () => {
    const requests: { readonly key: string; readonly done: PromiseWithResolvers<Buffer> }[] = []
    const pages = ({ key }: Pick<ObjectRef, 'key'>) =>
      requests[requests.push({ key, done: Promise.withResolvers() }) - 1]?.done.promise
    const remote = { pages: (object: Pick<ObjectRef, 'key'>) => present(pages(object), 'a request') }
    const cache = new PageCache(fakeDeps({ remote, options: { tierCacheBytes: 2 ** 20 }, clock: systemClock }))
    const flood = Promise.allSettled(
      Array.from({ length: 1_000 }, (_, page) => cache.read(ref('flood'), page * PAGE_BYTES, 1, 'greedy')),
    )
    const honest = cache.read(ref('honest'), 0, 1, 'honest')
    expect(requests.map(({ key }) => key)).toEqual([...Array<string>(8).fill('flood'), 'honest'])
    for (const { done } of requests) {
      done.resolve(Buffer.alloc(PAGE_BYTES))
      await new Promise(setImmediate)
    }
    expect(await honest).toHaveLength(1)
    expect((await flood).filter(({ status }) => status === 'fulfilled')).toHaveLength(8 + 256)
    expect(cache.bytes).toBeLessThanOrEqual(2 ** 20)
  })
})

test('reports a failed verification as an activity of its own', () => {
  const { remote } = group(new MemoryStore(systemClock))
  remote.failed('verification', new Error('access denied'))
  expect(remote.problems).toEqual([{ activity: 'verification', reason: 'access denied' }])
})
