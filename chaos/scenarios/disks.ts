/** Disks that hold something else than was written, or nothing. */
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
import { frameFault, frameLength } from '../../src/message/entry-frame.ts'
import type { NodeProcess } from '../../src/tools/launcher/node-process.ts'
import type { Heal, Scenario, Scene } from '../scenario.ts'

/** Kills a node, does something to its folder, and starts it again when healed. */
async function tamper(
  scene: Scene,
  nodes: readonly NodeProcess[],
  what: string,
  work: (store: string) => void,
): Promise<Heal> {
  scene.note(`kill -9 ${nodes.map(({ id }) => id).join(' ')}; ${what}`)
  await Promise.all(nodes.map((node) => node.kill()))
  for (const node of nodes) work(join(node.plan.dir, 'store'))
  return () => {
    for (const node of nodes) node.start()
    return Promise.resolve()
  }
}

const MOST_HAND_OVERS = 5

const follower = (scene: Scene): NodeProcess => present(scene.cluster.followers[0], 'a follower')

function segments(store: string): readonly string[] {
  const folder = join(store, 'commitlog')
  return readdirSync(folder)
    .filter((name) => /^\d+$/.test(name))
    .sort()
    .map((name) => join(folder, name))
}

/** Where the last sound frame of a segment lies. Padding may follow it. */
function lastFrameIn(bytes: Buffer): { readonly at: number; readonly end: number } {
  let [at, end] = [0, 0]
  while (end < bytes.length && frameFault(bytes, end, bytes.length) === undefined) {
    at = end
    end += frameLength(bytes, at)
  }
  return { at, end }
}

/** Turns one bit round in the middle of the entries of the first segment. */
function flipBit(store: string): void {
  const path = present(segments(store)[0], 'a segment')
  const bytes = readFileSync(path)
  const at = Math.floor(lastFrameIn(bytes).end / 2)
  const file = openSync(path, 'r+')
  writeSync(file, Buffer.from([(bytes[at] ?? 0) ^ 4]), 0, 1, at)
  closeSync(file)
}

/** Cuts the last entry of the log in two. */
function tearTail(store: string): void {
  const path = present(segments(store).at(-1), 'a segment')
  const { at, end } = lastFrameIn(readFileSync(path))
  truncateSync(path, Math.floor((at + end) / 2))
}

/** What is made of the log, and can be made of it again. */
const DERIVED = /^(?:derived|tables|timers)\//

/** Spoils the beginning of every file that is derived from the log. */
function spoil(store: string): void {
  for (const name of readdirSync(store, { recursive: true }).map(String)) {
    const path = join(store, name)
    if (!DERIVED.test(name) || !statSync(path).isFile()) continue
    const file = openSync(path, 'r+')
    writeSync(file, Buffer.alloc(64, 0x5a), 0, 64, 0)
    closeSync(file)
  }
}

/** Segments that roll every second or so. */
const smallLog = [['mappedFileSizeCommitLog', '1048576']] as const

const droppedAtOnce = [
  ['fileReservedTime', '0'],
  ['deleteWhen', Array.from({ length: 24 }, (_, hour) => hour).join(';')],
] as const

/** Term and vote lie in two copies (`slot-file.ts`): one alone would be read from the other. */
function spoilVote(store: string): void {
  const path = join(store, 'hard-state')
  writeFileSync(path, Buffer.alloc(statSync(path).size, 0x5a))
}

export const damageScenarios: readonly Scenario[] = [
  {
    name: 'wiped-follower',
    family: 'damage',
    number: '26',
    hypothesis: 'A node whose disk was wiped comes back under its id, has no vote until it is filled, and is filled.',
    fault: (scene) =>
      tamper(scene, [follower(scene)], 'its disk is wiped', (store) => rmSync(store, { recursive: true })),
    holdMs: 300,
    recoverWithinMs: 30_000,
    maxGapMs: 1_500,
  },
  {
    name: 'two-wiped',
    family: 'damage',
    number: '27',
    hypothesis:
      'With two of three disks wiped nobody leads: the group does not begin anew without what it acknowledged.',
    fault: async (scene) => {
      const nodes = scene.cluster.followers
      const heal = await tamper(scene, nodes, 'their disks are wiped', (store) => renameSync(store, `${store}-aside`))
      await heal()
      await scene.sleep(4_000)
      const { leader } = scene.cluster
      if (leader !== undefined) throw new Error(`${leader.id} leads over empty disks`)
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
  },
  {
    name: 'flipped-bit',
    family: 'damage',
    number: '9',
    hypothesis: 'A bit that turned in the log of a node is found, never served, and repaired from a peer.',
    fault: (scene) => tamper(scene, [follower(scene)], 'a bit turns in its log', flipBit),
    holdMs: 200,
    recoverWithinMs: 30_000,
    maxGapMs: 1_500,
  },
  {
    name: 'flipped-bit-on-next-leader',
    family: 'damage',
    number: '9',
    hypothesis: 'A node in whose log a bit turned serves no damaged message when it leads next.',
    fault: async (scene) => {
      const next = follower(scene)
      const heal = await tamper(scene, [next], 'a bit turns in its log', flipBit)
      await heal()
      await scene.cluster.waitUntilServing()
      const admin = new Admin({ namesrv: scene.cluster.namesrv })
      scene.note(`leadership moves to ${next.id}`)
      try {
        // One that has just come back may be too slow for the first.
        for (let asked = 0; (await scene.cluster.waitForLeader()) !== next; asked++) {
          if (asked === MOST_HAND_OVERS) throw new Error(`${next.id} was asked ${asked} times and does not lead`)
          await admin.transferLeader({ broker: next.plan.broker, to: next.id }).catch(() => scene.sleep(500))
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
    hypothesis: 'Of a last entry that was torn nothing is used; the rest of the log is, and the entry comes again.',
    fault: (scene) => tamper(scene, [follower(scene)], 'its last entry is torn', tearTail),
    holdMs: 200,
    recoverWithinMs: 30_000,
    maxGapMs: 1_500,
  },
  {
    name: 'spoilt-derived-files',
    family: 'damage',
    number: '11',
    hypothesis:
      'Damaged queues, indexes and snapshots are made again from the log; the log is never given up for them.',
    fault: (scene) => tamper(scene, [follower(scene)], 'what is derived from its log is spoilt', spoil),
    holdMs: 200,
    recoverWithinMs: 60_000,
    maxGapMs: 1_500,
  },
  {
    name: 'damaged-vote',
    family: 'damage',
    number: '11',
    hypothesis:
      'A node that cannot read whom it voted for does not start, and votes for nobody; with an empty folder it is filled.',
    fault: async (scene) => {
      const node = follower(scene)
      const heal = await tamper(scene, [node], 'both copies of its vote are spoilt', spoilVote)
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
    hypothesis:
      'A follower that needs entries which retention has dropped is filled from where the log begins now, queues included.',
    properties: () => [...smallLog, ...droppedAtOnce],
    dropsOld: true,
    isPlain: true,
    fault: async (scene) => {
      const behind = follower(scene)
      const start = `${behind.plan.dir}/store/commitlog`
      scene.note(`kill -9 ${behind.id}, and write until what it needs is dropped`)
      await behind.kill()
      const had = segments(`${behind.plan.dir}/store`).length
      const leader = await scene.cluster.waitForLeader()
      const firstOf = (): string => present(segments(`${leader.plan.dir}/store`)[0], 'a segment').slice(-20)
      const before = firstOf()
      while (
        firstOf() === before ||
        firstOf() <= present(segments(`${behind.plan.dir}/store`).at(-1), start).slice(-20)
      ) {
        await scene.acknowledged(500)
      }
      scene.note(`${behind.id} has ${had} segments, the log begins with ${firstOf()}`)
      behind.start()
      return () => Promise.resolve()
    },
    holdMs: 0,
    recoverWithinMs: 40_000,
    maxGapMs: 1_500,
  },
  {
    name: 'kill-while-filling',
    family: 'damage',
    number: '29',
    hypothesis:
      'A node that dies again and again while its disk is filled, and while segments roll, is filled in the end.',
    properties: () => smallLog,
    fault: async (scene) => {
      const node = follower(scene)
      const heal = await tamper(scene, [node], 'its disk is wiped', (store) => rmSync(store, { recursive: true }))
      for (let times = 0; times < 6; times++) {
        await heal()
        await scene.sleep(scene.random.integer(100, 900))
        scene.note(`kill -9 ${node.id}`)
        await node.kill()
      }
      return heal
    },
    holdMs: 0,
    recoverWithinMs: 40_000,
    maxGapMs: 1_500,
  },
]
