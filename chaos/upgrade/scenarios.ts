/**
 * Rolling upgrades and rollbacks: to a build with one more feature level (`testkit/next-level.ts`), and from
 * earlier releases.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { LATEST_LEVEL, MINIMUM_LEVEL } from '../../src/domain/feature-levels.ts'
import { Admin } from '../../src/client/admin/admin.ts'
import { assert } from '../../src/lib/assert.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import type { LaunchOptions, NodeProcess } from '../../src/local-cluster/node-process.ts'
import { NEXT_LEVEL } from '../../testkit/next-level.ts'
import { distDir } from '../../testkit/paths.ts'
import { until } from '../consumer-round.ts'
import { type FaultContext, outageMs, type Scenario } from '../scenario.ts'
import { distDirOf } from './releases.ts'
import { runUpgrade } from './run.ts'

const BROKER = 'broker-a'
const NEXT: LaunchOptions = {
  execArgv: ['--import', new URL('../../testkit/next-level-preload.ts', import.meta.url).href],
}
const PREVIOUS: LaunchOptions = {}
const THIS_BUILD: LaunchOptions = { distDir }

/** Resolves with the result as JSON, or with the error message. */
async function call({ cluster }: FaultContext, operation: string): Promise<string> {
  const admin = new Admin({ namesrv: cluster.namesrv })
  try {
    return JSON.stringify(await admin.call(BROKER, operation))
  } catch (error) {
    return errorMessage(error)
  } finally {
    admin.close()
  }
}

/** Repeats the call for as long as a node may need to start and connect. */
async function expectOutcome(context: FaultContext, operation: string, expected: RegExp): Promise<void> {
  let outcome = ''
  for (let attempts = 0; attempts < 60 && !expected.test(outcome); attempts++) {
    if (attempts > 0) await context.sleep(500)
    outcome = await call(context, operation)
  }
  context.note(`${operation}: ${outcome}`)
  if (!expected.test(outcome)) throw new Error(`${operation} should match ${expected}, but gave: ${outcome}`)
}

/** Waits until `nodes` are ready and the load has continued. */
async function settle(context: FaultContext, nodes: readonly NodeProcess[]): Promise<void> {
  while (!nodes.every(({ status }) => status?.isReady === true)) {
    const down = nodes.find(({ pid }) => pid === undefined)
    if (down !== undefined) throw new Error(`${down.id} has exited`)
    await context.sleep(50)
  }
  await context.acknowledged(100)
}

async function roll(context: FaultContext, nodes: readonly NodeProcess[], build: LaunchOptions): Promise<void> {
  for (const node of nodes) {
    context.note(`${node.id} restarts with ${build.distDir ?? (build === NEXT ? 'the next build' : 'its first build')}`)
    await node.stop()
    node.start(build)
    await settle(context, [node])
  }
}

/** The name, size and modification time of every file of a node's data directory. */
function listing({ plan }: NodeProcess): string {
  const store = join(plan.dir, 'store')
  return readdirSync(store, { recursive: true, encoding: 'utf8' })
    .sort()
    .map((name) => `${name} ${statSync(join(store, name)).size} ${statSync(join(store, name)).mtimeMs}`)
    .join('\n')
}

async function upgrade(context: FaultContext): Promise<void> {
  const { nodes } = context.cluster
  const [last, ...two] = nodes
  assert(last !== undefined, 'the group has nodes')

  // Every node has run the next build, and one of them has led. All return to the previous one.
  await roll(context, nodes, NEXT)
  await expectOutcome(context, 'stamp', /needs feature level/)
  await roll(context, nodes, PREVIOUS)

  // Two nodes are upgraded, all three stop, and the upgraded ones start first.
  await roll(context, two, NEXT)
  await Promise.all(nodes.map((node) => node.stop()))
  for (const node of two) node.start(NEXT)
  await settle(context, two)
  await expectOutcome(context, 'finalizeUpgrade', new RegExp(`${last.id} does not respond`))
  last.start(PREVIOUS)
  await settle(context, nodes)
  await expectOutcome(context, 'finalizeUpgrade', new RegExp(`${last.id} supports only level ${NEXT_LEVEL - 1}`))
  // A node that has run the next build starts the previous one while an old voter remains.
  await roll(context, two.slice(0, 1), PREVIOUS)

  await roll(context, nodes.slice(0, 2), NEXT)
  await expectOutcome(context, 'finalizeUpgrade', new RegExp(`"level":${NEXT_LEVEL}`))
  await expectOutcome(context, 'stamp', /^\d+$/)
  await settle(context, nodes)

  await last.stop()
  const before = listing(last)
  last.start(PREVIOUS)
  await last.ended
  if (!readFileSync(join(last.plan.dir, 'node.log'), 'utf8').includes('A finalized upgrade cannot be rolled back')) {
    throw new Error('the previous build did not say why it refuses a finalized directory')
  }
  if (listing(last) !== before) throw new Error('the previous build has changed a finalized directory')
  last.start(NEXT)
}

const expectLevel = (context: FaultContext, level: number): Promise<void> =>
  expectOutcome(context, 'describeUpgrade', new RegExp(`^{"level":${level},`))

async function upgradeUnfinalized(context: FaultContext): Promise<void> {
  const { nodes } = context.cluster
  const previous = { distDir: await distDirOf('previous') }
  await roll(context, nodes, previous)
  await expectLevel(context, MINIMUM_LEVEL - 1)
  for (const build of [THIS_BUILD, previous, THIS_BUILD]) {
    await roll(context, nodes, build)
    await expectLevel(context, MINIMUM_LEVEL)
  }
  await expectOutcome(context, 'finalizeUpgrade', new RegExp(`"level":${LATEST_LEVEL}`))
}

async function upgradeStopped(context: FaultContext): Promise<void> {
  const { nodes } = context.cluster
  const [first] = nodes
  assert(first !== undefined, 'the group has nodes')
  await first.stop()
  first.start(THIS_BUILD)
  const isRefused = (): boolean =>
    readFileSync(join(first.plan.dir, 'node.log'), 'utf8').includes(`supports only level ${MINIMUM_LEVEL - 1}`)
  await until(`${first.id} logs why it cannot join`, () => Promise.resolve(isRefused()))
  await roll(context, [first], PREVIOUS)

  await Promise.all(nodes.map((node) => node.stop()))
  for (const node of nodes) node.start(THIS_BUILD)
  await settle(context, nodes)
  await expectLevel(context, MINIMUM_LEVEL)
}

/** A scenario whose group is created by the release before the previous one. Later rounds only restart it. */
const fromOlderRelease = (
  name: string,
  hypothesis: string,
  steps: (context: FaultContext) => Promise<void>,
): Scenario => ({
  name,
  family: 'restart',
  number: '32',
  hypothesis,
  firstDistDir: () => distDirOf('older'),
  isLong: true,
  skipsFeatures: true,
  async fault(context) {
    await (context.round === 0 ? steps(context) : roll(context, context.cluster.nodes, THIS_BUILD))
    return () => Promise.resolve()
  },
  holdMs: 0,
  recoverWithinMs: 60_000,
  // All nodes may stop gracefully, and start again.
  maxGapMs: outageMs(5_000),
})

export const upgradeScenarios: readonly Scenario[] = [
  {
    name: 'upgrade-and-roll-back',
    family: 'restart',
    number: '32',
    hypothesis:
      'Every node can return to the previous build until the upgrade is finalized, which is refused while a member is older or down.',
    async fault(context) {
      await (context.round === 0 ? upgrade(context) : roll(context, context.cluster.nodes, NEXT))
      return () => Promise.resolve()
    },
    holdMs: 0,
    recoverWithinMs: 60_000,
    // All nodes stop gracefully, and start again.
    maxGapMs: outageMs(5_000),
  },
  {
    name: 'upgrade-from-previous-release',
    family: 'restart',
    number: '32',
    hypothesis:
      'A secured cluster of the previous release is upgraded, rolled back, upgraded again and finalized without a loss, and its clients, proxy, mirror and backups keep working.',
    run: runUpgrade,
    isLong: true,
    skipsFeatures: true,
    mode: { flush: 'sync', replication: 'sync' },
    fault: () => Promise.reject(new Error('an upgrade from the previous release has its own faults')),
    holdMs: 0,
    recoverWithinMs: 180_000,
    // A step restarts the servers of several groups in turn.
    maxGapMs: 2 * outageMs(0),
  },
  fromOlderRelease(
    'upgrade-never-finalized',
    'A group of the previous release whose own upgrade was never finalized raises its level, and can still be rolled back.',
    upgradeUnfinalized,
  ),
  fromOlderRelease(
    'upgrade-from-older-release',
    'An older release is upgraded with all nodes stopped. A node that is upgraded alone is refused, and can return.',
    upgradeStopped,
  ),
]
