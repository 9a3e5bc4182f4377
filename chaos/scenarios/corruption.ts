/** Scenarios with corrupt and wiped disks. */
import {
  closeSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import { Admin } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { frameError, frameLength } from '../../src/message/entry-frame.ts'
import type { NodeProcess } from '../../src/local-cluster/node-process.ts'
import { type FaultContext, type Heal, outageMs, type Scenario } from '../scenario.ts'

/** Kills the nodes and modifies their data directories. Healing restarts them. */
async function tamper(
  context: FaultContext,
  nodes: readonly NodeProcess[],
  what: string,
  work: (store: string) => void,
): Promise<Heal> {
  context.note(`kill -9 ${nodes.map(({ id }) => id).join(' ')}; ${what}`)
  await Promise.all(nodes.map((node) => node.kill()))
  for (const node of nodes) work(join(node.plan.dir, 'store'))
  return () => {
    for (const node of nodes) node.start()
    return Promise.resolve()
  }
}

const MAX_TRANSFER_ATTEMPTS = 5

const follower = (context: FaultContext): NodeProcess => present(context.cluster.followers[0], 'a follower')

function segments(store: string): readonly string[] {
  const directory = join(store, 'commitlog')
  return readdirSync(directory)
    .filter((name) => /^\d+$/.test(name))
    .sort()
    .map((name) => join(directory, name))
}

/** The position of the last valid frame in a segment. Padding may follow it. */
function lastFrameIn(bytes: Buffer): { readonly at: number; readonly end: number } {
  let at = 0
  let end = 0
  while (end < bytes.length && frameError(bytes, end, bytes.length) === undefined) {
    at = end
    end += frameLength(bytes, at)
  }
  return { at, end }
}

/** Flips one bit in the middle of the first segment's entries. */
function flipBit(store: string): void {
  const path = present(segments(store)[0], 'a segment')
  const bytes = readFileSync(path)
  const at = Math.floor(lastFrameIn(bytes).end / 2)
  const file = openSync(path, 'r+')
  writeSync(file, Buffer.from([(bytes[at] ?? 0) ^ 4]), 0, 1, at)
  closeSync(file)
}

/** Truncates the log in the middle of its last entry. */
function tearTail(store: string): void {
  const path = present(segments(store).at(-1), 'a segment')
  const { at, end } = lastFrameIn(readFileSync(path))
  truncateSync(path, Math.floor((at + end) / 2))
}

/** Files that can be rebuilt from the log. */
const DERIVED = /^(?:derived|tables|timers)\//

/** Overwrites the start of every file that is derived from the log. */
function corruptDerivedFiles(store: string): void {
  for (const name of readdirSync(store, { recursive: true }).map(String)) {
    const path = join(store, name)
    if (!DERIVED.test(name) || !statSync(path).isFile()) continue
    const file = openSync(path, 'r+')
    writeSync(file, Buffer.alloc(64, 0x5a), 0, 64, 0)
    closeSync(file)
  }
}

/** Segments that roll over about once a second. */
const smallLog = [['mappedFileSizeCommitLog', '1048576']] as const

const zeroRetention = [
  ['fileReservedTime', '0'],
  ['deleteWhen', Array.from({ length: 24 }, (_, hour) => hour).join(';')],
] as const

/** Term and vote are stored twice, so both copies must be corrupted. */
function corruptVote(store: string): void {
  const path = join(store, 'hard-state')
  writeFileSync(path, Buffer.alloc(statSync(path).size, 0x5a))
}

export const corruptionScenarios: readonly Scenario[] = [
  {
    name: 'wiped-follower',
    family: 'damage',
    number: '26',
    hypothesis: 'A wiped node rejoins under its id and has no effective vote until its initial sync completes.',
    fault: (context) =>
      tamper(context, [follower(context)], 'its disk is wiped', (store) => rmSync(store, { recursive: true })),
    holdMs: 300,
    recoverWithinMs: 30_000,
    maxGapMs: 1_500,
  },
  {
    name: 'two-wiped',
    family: 'damage',
    number: '27',
    hypothesis:
      'With two of three disks wiped, no leader is elected: the group never restarts without its acknowledged data.',
    fault: async (context) => {
      const nodes = context.cluster.followers
      const heal = await tamper(context, nodes, 'their disks are wiped', (store) => renameSync(store, `${store}-aside`))
      await heal()
      await context.sleep(4_000)
      const { leader } = context.cluster
      if (leader !== undefined) throw new Error(`${leader.id} became the leader with two empty disks`)
      await Promise.all(nodes.map((node) => node.kill()))
      return () => {
        for (const node of nodes) {
          const store = join(node.plan.dir, 'store')
          rmSync(store, { recursive: true, force: true })
          renameSync(`${store}-aside`, store)
          node.start()
        }
        return Promise.resolve()
      }
    },
    holdMs: 0,
    recoverWithinMs: 30_000,
    maxGapMs: outageMs(5_000),
  },
  {
    name: 'flipped-bit',
    family: 'damage',
    number: '9',
    hypothesis: "A flipped bit in a node's log is detected, never served, and repaired from a peer.",
    fault: (context) => tamper(context, [follower(context)], 'a bit flips in its log', flipBit),
    holdMs: 200,
    recoverWithinMs: 30_000,
    maxGapMs: 1_500,
  },
  {
    name: 'flipped-bit-on-next-leader',
    family: 'damage',
    number: '9',
    hypothesis: 'A node with a flipped bit serves no corrupt message when it becomes the leader.',
    fault: async (context) => {
      const next = follower(context)
      const heal = await tamper(context, [next], 'a bit flips in its log', flipBit)
      await heal()
      await context.cluster.waitUntilServing()
      const admin = new Admin({ namesrv: context.cluster.namesrv })
      context.note(`leadership moves to ${next.id}`)
      try {
        // A node that has just restarted may be too slow for the first transfer.
        for (let attempts = 0; (await context.cluster.waitForLeader()) !== next; attempts++) {
          if (attempts === MAX_TRANSFER_ATTEMPTS) {
            throw new Error(`${next.id} is not the leader after ${attempts} transfer attempts`)
          }
          await admin.transferLeader({ broker: next.plan.broker, to: next.id }).catch(() => context.sleep(500))
        }
      } finally {
        admin.close()
      }
      return () => Promise.resolve()
    },
    holdMs: 1_000,
    recoverWithinMs: 30_000,
    maxGapMs: 3_000,
  },
  {
    name: 'torn-tail',
    family: 'damage',
    number: '10',
    hypothesis: 'A torn last entry is discarded and replicated again; the rest of the log is kept.',
    fault: (context) => tamper(context, [follower(context)], 'its last entry is torn', tearTail),
    holdMs: 200,
    recoverWithinMs: 30_000,
    maxGapMs: 1_500,
  },
  {
    name: 'corrupt-derived-files',
    family: 'damage',
    number: '11',
    hypothesis: 'Corrupt queues, indexes and snapshots are rebuilt from the log, which is never discarded for them.',
    fault: (context) => tamper(context, [follower(context)], 'its derived files are corrupted', corruptDerivedFiles),
    holdMs: 200,
    recoverWithinMs: 60_000,
    maxGapMs: 1_500,
  },
  {
    name: 'damaged-vote',
    family: 'damage',
    number: '11',
    hypothesis: 'A node that cannot read its vote refuses to start; with an empty directory it resynchronizes.',
    fault: async (context) => {
      const node = follower(context)
      const heal = await tamper(context, [node], 'both copies of its vote are corrupted', corruptVote)
      await heal()
      await node.ended
      return () => {
        rmSync(join(node.plan.dir, 'store'), { recursive: true })
        node.start()
        return Promise.resolve()
      }
    },
    holdMs: 0,
    recoverWithinMs: 30_000,
    maxGapMs: 1_500,
  },
  {
    name: 'behind-retention',
    family: 'damage',
    number: '28',
    hypothesis: 'A follower that needs entries deleted by retention catches up from a snapshot, queues included.',
    properties: () => [...smallLog, ...zeroRetention],
    deletesOldMessages: true,
    skipsFeatures: true,
    fault: async (context) => {
      const lagging = follower(context)
      const start = `${lagging.plan.dir}/store/commitlog`
      context.note(`kill -9 ${lagging.id}, then write until retention deletes the entries it needs`)
      await lagging.kill()
      const had = segments(`${lagging.plan.dir}/store`).length
      const leader = await context.cluster.waitForLeader()
      const firstOf = (): string => present(segments(`${leader.plan.dir}/store`)[0], 'a segment').slice(-20)
      const before = firstOf()
      while (
        firstOf() === before ||
        firstOf() <= present(segments(`${lagging.plan.dir}/store`).at(-1), start).slice(-20)
      ) {
        await context.acknowledged(500)
      }
      context.note(`${lagging.id} has ${had} segments, the log begins with ${firstOf()}`)
      lagging.start()
      return () => Promise.resolve()
    },
    holdMs: 0,
    recoverWithinMs: 40_000,
    maxGapMs: 1_500,
  },
  {
    name: 'kill-during-initial-sync',
    family: 'damage',
    number: '29',
    hypothesis:
      'A node that is killed repeatedly during its initial sync, while segments roll over, eventually catches up.',
    properties: () => smallLog,
    fault: async (context) => {
      const node = follower(context)
      const heal = await tamper(context, [node], 'its disk is wiped', (store) => rmSync(store, { recursive: true }))
      for (let times = 0; times < 6; times++) {
        await heal()
        await context.sleep(context.random.integer(100, 900))
        context.note(`kill -9 ${node.id}`)
        await node.kill()
      }
      return heal
    },
    holdMs: 0,
    recoverWithinMs: 40_000,
    maxGapMs: 1_500,
  },
]
