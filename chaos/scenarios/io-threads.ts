/** Scenarios in which I/O threads of the leader crash or hang. Their nodes always have two. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ThreadFault } from '../../src/local-cluster/faults/node-faults.ts'
import { ioThreadsEnvironment } from '../../testkit/io-threads.ts'
import { limitElections } from '../elections.ts'
import type { FaultContext, Heal, Scenario } from '../scenario.ts'

const THREADS = 2
/** The silence after which a node replaces a thread, and the time until it notices. */
const HANG_MS = 11_000
/** For a thread to start, and for the clients to connect again. */
const REPLACEMENT_MS = 4_000
const SETTLED_AFTER_ACKS = 500
const POLL_MS = 100
const POLLS_MAX = 600

/** Strikes both threads, and in every other round only the busier one. Returns when the node has given them up. */
async function strike(context: FaultContext, action: ThreadFault['action']): Promise<Heal> {
  const leader = await context.cluster.waitForLeader()
  const ended = (): number =>
    readFileSync(join(leader.plan.dir, 'node.log'), 'utf8').split('an I/O thread has ended').length - 1
  const count = THREADS - (context.round % 2)
  const expected = ended() + count
  context.note(`${action} ${count} of the I/O threads of ${leader.id}`)
  await leader.setFaults({ threads: { action, count } })
  for (let polls = 0; polls < POLLS_MAX && ended() < expected; polls++) await context.sleep(POLL_MS)
  return async () => {
    // A replacement that fails, or another thread that follows, shows only now.
    await context.acknowledged(SETTLED_AFTER_ACKS)
    if (leader.pid === undefined) throw new Error(`${leader.id} has exited`)
    if (ended() !== expected) throw new Error(`${leader.id} has replaced ${ended()} threads, instead of ${expected}`)
    await leader.setFaults({})
  }
}

const common = { number: '5', environment: () => ioThreadsEnvironment(THREADS), holdMs: 0, recoverWithinMs: 30_000 }

export const ioThreadScenarios: readonly Scenario[] = [
  {
    ...common,
    name: 'crash-io-threads',
    family: 'kill',
    hypothesis: 'I/O threads that crash cost their connections, but no acknowledged message and no election.',
    fault: limitElections(0, (context) => strike(context, 'crash')),
    maxGapMs: REPLACEMENT_MS,
  },
  {
    ...common,
    name: 'hang-io-threads',
    family: 'pause',
    hypothesis: 'I/O threads that hang are replaced after 10 s, which costs no acknowledged message and no election.',
    fault: limitElections(0, (context) => strike(context, 'hang')),
    maxGapMs: HANG_MS + REPLACEMENT_MS,
    silentMs: HANG_MS,
  },
]
