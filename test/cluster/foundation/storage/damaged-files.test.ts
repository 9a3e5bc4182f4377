/**
 * Damages every kind of file in one node's data directory, alone and in pairs, before and after retention. The node
 * must serve everything again by itself, or name the file and the remedy.
 *
 * By default a fixed sample runs. DAMAGE_ROUNDS=n runs every single case, and every pair of kinds with n of its 16
 * combinations of damage.
 */
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { Admin, Producer } from '../../../../src/client/index.ts'
import type { Cluster, ClusterNode } from '../../../../src/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { errorMessage } from '../../../../src/lib/errors.ts'
import { type Log, silentLog } from '../../../../src/lib/log.ts'
import { type Random, seededRandom } from '../../../../src/lib/prng.ts'
import type { RemotingClient } from '../../../../src/remoting/client.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { SlotFile } from '../../../../src/store/fs/slot-file.ts'
import { nodeFileSystem, openLevelDatabase, TimerIndex } from '../../../../src/store/index.ts'
import { opened } from '../../../support/open.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { until } from '../../../support/until.ts'
import { runtime, tablesState, withRemoting } from '../../support/admin-calls.ts'
import { converged, deleteOldSegments, leaderOf } from '../../support/cluster-state.ts'
import { copyTree } from '../../../../testkit/copy-tree.ts'
import { startCluster } from '../../../support/cluster.ts'

const levelDbKinds = (name: string): [string, RegExp][] => [
  [`${name}/CURRENT`, new RegExp(`^${name}/CURRENT$`)],
  [`${name} manifest`, new RegExp(`^${name}/MANIFEST-\\d+$`)],
  [`${name} log`, new RegExp(`^${name}/\\d+\\.log$`)],
  [`${name} table`, new RegExp(`^${name}/\\d+\\.ldb$`)],
  [`${name} markers`, new RegExp(`^${name}/(?:CHECKSUMMED|LOCK|LOG|LOG\\.old)$`)],
]
const SINGLE_FILES = [
  'identity',
  'manifest',
  'hard-state',
  'log-start',
  'sync-mark',
  'trust',
  'early',
  'unrecoverable',
  'clean',
]

/** A file that matches none of these fails the test. */
const KINDS: ReadonlyMap<string, RegExp> = new Map([
  ...SINGLE_FILES.map((name): [string, RegExp] => [name, new RegExp(`^${name}$`)]),
  ['lock', /^lock\//],
  ['lost', /^lost\/.*\.(?:frames|resent)$/],
  ['completed segment', /^commitlog\/\d{20}$/],
  ['active segment', /^commitlog\/\d{20}$/],
  ['segment index', /^commitlog\/\d{20}\.index$/],
  ['reserve', /^commitlog\/reserve$/],
  ['checkpoint', /^derived\/checkpoint$/],
  ['queue-starts', /^derived\/queue-starts$/],
  ['pages', /^derived\/pages\/\d+\.pages$/],
  ['keys', /^derived\/keys\/\d+\.keys$/],
  ...levelDbKinds('tables'),
  ...levelDbKinds('timers'),
])

const DAMAGES: Readonly<Record<string, (path: string, random: Random) => void>> = {
  flipped(path, random) {
    const bytes = readFileSync(path)
    // Most of a slot file is padding.
    const used = [...bytes.keys()].filter((at) => bytes[at] !== 0)
    const at = used[random.integer(0, Math.max(0, used.length - 1))]
    if (at !== undefined) bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << random.integer(0, 7)), at)
    writeFileSync(path, bytes)
  },
  truncated: (path, random) => truncateSync(path, Math.floor(statSync(path).size * random.next())),
  emptied: (path) => truncateSync(path, 0),
  deleted: (path) => rmSync(path),
}

type Case = readonly (readonly [kind: string, damage: string])[]

const ROUNDS = Number(process.env['DAMAGE_ROUNDS'] ?? 0)
const TIMEOUT_MS = 90_000
const SAMPLED_PAIRS = 6
/** Pairs in which each file is the other's replacement. */
const DEPENDENT_PAIRS: readonly Case[] = [
  [
    ['queue-starts', 'flipped'],
    ['checkpoint', 'deleted'],
  ],
  [
    ['queue-starts', 'flipped'],
    ['timers log', 'deleted'],
  ],
  [
    ['sync-mark', 'flipped'],
    ['active segment', 'truncated'],
  ],
]

function casesOf(kinds: readonly string[], random: Random): readonly Case[] {
  const damages = Object.keys(DAMAGES)
  const damage = (at: number): string => present(damages[at % damages.length], 'a damage')
  const pairs = kinds.flatMap((first, at) =>
    kinds.slice(at + 1).flatMap((second) => {
      const from = random.integer(0, 15)
      return Array.from(
        { length: Math.max(1, ROUNDS) },
        (_, round): Case => [
          [first, damage(from + round)],
          [second, damage(Math.floor((from + round) / damages.length))],
        ],
      )
    }),
  )
  const dependent = DEPENDENT_PAIRS.filter((pair) => pair.every(([kind]) => kinds.includes(kind)))
  if (ROUNDS > 0) return [...dependent, ...kinds.flatMap((kind) => damages.map((how): Case => [[kind, how]])), ...pairs]
  const sample = Array.from({ length: SAMPLED_PAIRS }, () =>
    present(pairs[random.integer(0, pairs.length - 1)], 'pair'),
  )
  return [...dependent, ...kinds.map((kind): Case => [[kind, damage(random.integer(0, 3))]]), ...sample]
}

const filesIn = (store: string): string[] =>
  readdirSync(store, { recursive: true, encoding: 'utf8' })
    .filter((name) => statSync(join(store, name)).isFile())
    .sort()

function filesOf(kind: string, all: readonly string[]): string[] {
  const files = all.filter((name) => KINDS.get(kind)?.test(name))
  return kind === 'active segment' ? files.slice(-1) : kind === 'completed segment' ? files.slice(0, -1) : files
}

/** Fills a page, a block of the key index, the timer index and several segments. */
async function fill(cluster: Cluster, hasRetention: boolean): Promise<void> {
  const admin = opened(new Admin({ namesrv: cluster.namesrv }))
  for (const topic of ['expired', 'kept']) await admin.createTopic({ topic, queues: 1 })
  const producer = opened(new Producer({ namesrv: cluster.namesrv, group: 'producers' }))
  await producer.start()
  await producer.send({ topic: 'expired', body: 'first' })
  const sendMany = (count: number, body: string, keys?: string[]): Promise<unknown> =>
    Promise.all(Array.from({ length: count }, () => producer.send({ topic: 'kept', body, keys })))
  await sendMany(70, 'x'.repeat(1000))
  if (hasRetention) await deleteOldSegments(cluster)
  await producer.send({ topic: 'kept', body: 'keyed', keys: 'wanted' })
  const keys = Array.from({ length: 6_000 }, (_, at) => at.toString(36))
  for (let count = 0; count < 12; count++) await sendMany(1, 'many keys', keys)
  await sendMany(300, 'small')
  await producer.send({ topic: 'kept', body: 'timer', delayMs: 86_400_000 })
  await producer.close()
}

/** A checksum of the bounds and messages of a node's queues. */
async function queuesOf(client: RemotingClient, { address }: ClusterNode): Promise<number> {
  let checksum = 0
  for (const topic of ['expired', 'kept']) {
    const fixed = { consumerGroup: 'TOOLS_CONSUMER', topic, queueId: 0, maxMsgNums: 1000, subscription: '*' }
    const flags = { sysFlag: 4, commitOffset: 0, suspendTimeoutMillis: 0, subVersion: 0 }
    for (let queueOffset = 0, end = 1; queueOffset < end;) {
      const request = { code: RequestCode.PULL_MESSAGE, header: { queueOffset, ...fixed, ...flags } }
      const { fields, body, remark } = await client.invoke(address, request, TIMEOUT_MS)
      const next = Number(fields.get('nextBeginOffset'))
      if (!(next > queueOffset)) throw new Error(`the pull of ${topic} at ${queueOffset} failed: ${remark}`)
      if (body.length > 0) checksum = crc32(body, checksum)
      queueOffset = next
      end = Number(fields.get('maxOffset'))
      if (queueOffset >= end) checksum = crc32(`${fields.get('minOffset')} to ${end}`, checksum)
    }
  }
  return checksum
}

/**
 * Resolves if the node is a voter with the leader's tables and the `expected` queues. Returns the failure of a query by
 * key.
 */
async function checkServing(
  client: RemotingClient,
  cluster: Cluster,
  node: ClusterNode,
  expected: number,
): Promise<string | undefined> {
  const stateOf = async ({ address }: ClusterNode): Promise<string> =>
    JSON.stringify(await tablesState(client, address))
  if ((await stateOf(node)) !== (await stateOf(leaderOf(cluster)))) throw new Error('the tables differ')
  if ((await runtime(client, node.address)).get('raftmq.isSynced') !== 'true') throw new Error('it cannot vote')
  if ((await queuesOf(client, node)) !== expected) throw new Error('the queues differ')
  const header = { topic: 'kept', key: 'wanted', maxNum: 1, beginTimestamp: 0, endTimestamp: 2 ** 50 }
  const { code, remark } = await client.invoke(node.address, { code: RequestCode.QUERY_MESSAGE, header }, TIMEOUT_MS)
  return code === 0 ? undefined : String(remark)
}

/** Adds the files that only rare events create. */
async function addRareFiles(store: string): Promise<void> {
  const lost = join(store, 'lost', `${'0'.repeat(20)}-1-all`)
  mkdirSync(join(store, 'lost'))
  copyTree(join(store, present(filesOf('active segment', filesIn(store))[0], 'a segment')), `${lost}.frames`)
  writeFileSync(`${lost}.resent`, `${'0'.repeat(20)}\n`)
  for (const [name, value] of Object.entries({ unrecoverable: '[]', early: '{"term":0,"all":false}' })) {
    const slots = await SlotFile.open(nodeFileSystem, join(store, name))
    await slots.save(Buffer.from(value))
    await slots.close()
  }
}

async function storedIn(store: string): Promise<{ readonly term: number; readonly timers: number }> {
  const [, term] = /"term":(\d+)/.exec(String(await SlotFile.peek(nodeFileSystem, join(store, 'hard-state')))) ?? []
  const index = await TimerIndex.open(join(store, 'timers'), openLevelDatabase)
  const timers = await index.due(2 ** 50, 10)
  await index.close()
  return { term: Number(term), timers: timers.length }
}

const REMEDY = /move the contents of .* away|delete derived\/checkpoint/

test.each([
  { phase: 'before', seed: 1 },
  { phase: 'after', seed: 2 },
])(
  'a node heals from damaged files $phase retention, or names the file and the remedy',
  { timeout: 600_000 + ROUNDS * 3_600_000 },
  async ({ phase, seed }) => {
    /** Why the node resynced. It would have exited with this text if its group had no leader. */
    const reasons: string[] = []
    const log: Log = {
      ...silentLog,
      error(fields, message) {
        if (message.includes('resyncing')) reasons.push(String(Reflect.get(fields, 'reason')))
      },
    }
    const cluster = opened(await startCluster({ log, properties: { mappedFileSizeCommitLog: '65536' } }))
    const victim = present(
      cluster.nodes.find((node) => node !== leaderOf(cluster)),
      'a follower',
    )
    const store = join(victim.dir, 'store')
    const intact = temporaryDirectory()
    // A restart turns LevelDB's logs into table files, provided that the node has applied something to write to them.
    await until('the replicas converge', () => converged(cluster))
    await cluster.stop(victim)
    await cluster.restart(victim)
    await cluster.ready()
    await fill(cluster, phase === 'after')
    await until('the replicas converge', () => converged(cluster))
    await until('the reserve exists', () => filesOf('reserve', filesIn(store)).length > 0)
    await cluster.stop(victim)
    await addRareFiles(store)
    copyTree(store, intact)
    const before = await storedIn(store)
    const files = filesIn(intact)
    const kinds = [...KINDS.keys()].filter((kind) => filesOf(kind, files).length > 0)
    expect(files.filter((name) => !kinds.some((kind) => filesOf(kind, files).includes(name)))).toEqual([])
    expect([...KINDS.keys()].filter((kind) => !kinds.includes(kind))).toEqual(phase === 'after' ? [] : ['queue-starts'])
    expect(before.timers).toBe(1)

    const expected = await withRemoting((client) => queuesOf(client, leaderOf(cluster)))
    const random = seededRandom(seed)
    /** Returns what went wrong, if anything. */
    const attempt = async (damaged: readonly string[]): Promise<string | undefined> => {
      const isHelpful = (text: string): boolean =>
        REMEDY.test(text) &&
        damaged.some((name) => text.includes(join(store, name).replace(/(tables|timers)\/.*/, '$1')))
      const refusal = await cluster.restart(victim).then(() => undefined, errorMessage)
      // Without its identity, a node cannot know that the directory is its own.
      if (refusal !== undefined) return damaged.includes('identity') && isHelpful(refusal) ? undefined : refusal
      let problem: string | undefined
      await withRemoting((client) =>
        until(
          'the node serves everything',
          async () => {
            if (victim.status?.isReady !== true) return false
            problem = await checkServing(client, cluster, victim, expected).catch(errorMessage)
            if (problem !== undefined && isHelpful(problem) && damaged.some((name) => name.endsWith('.keys'))) {
              problem = undefined
            }
            return problem === undefined
          },
          TIMEOUT_MS,
        ),
      ).catch(() => (problem ??= 'it is not ready'))
      await cluster.stop(victim)
      if (problem !== undefined) return problem
      const { term, timers } = await storedIn(store)
      if (!(term >= before.term) || timers !== before.timers) return `it has term ${term} and ${timers} timers`
      return reasons.find((reason) => !isHelpful(reason))
    }

    const failures: string[] = []
    for (const faults of casesOf(kinds, random)) {
      rmSync(store, { recursive: true })
      copyTree(intact, store)
      reasons.length = 0
      const damaged = faults.map(([kind, damage]) => {
        const candidates = filesOf(kind, files)
        const name = present(candidates[random.integer(0, candidates.length - 1)], 'a file')
        DAMAGES[damage]?.(join(store, name), random)
        return name
      })
      const problem = await attempt(damaged)
      const title = faults.map(([, damage], at) => `${damaged[at]} ${damage}`).join(' and ')
      if (problem !== undefined) failures.push(`${title}: ${problem}`)
    }
    expect(failures).toEqual([])
  },
)
