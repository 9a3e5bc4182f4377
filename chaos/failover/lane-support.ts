/** What the programs that run inside the private namespaces share. */
import type { Admin } from '../../src/client/index.ts'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'

/** Longer than a queue lock and the invisible time of a gRPC push consumer. */
export const TIMEOUT_MS = 150_000

type Condition = () => boolean | Promise<boolean>

export async function isReached(condition: Condition, timeoutMs: number): Promise<boolean> {
  for (const deadlineMs = clock.monotonicMs() + timeoutMs; !(await condition()); await sleep(clock, 50)) {
    if (clock.monotonicMs() > deadlineMs) return false
  }
  return true
}

/** A condition that throws counts as false. */
export async function until(description: string, condition: Condition): Promise<void> {
  let reason = ''
  const holds = async (): Promise<boolean> => {
    try {
      return await condition()
    } catch (error) {
      reason = `: ${errorMessage(error)}`
      return false
    }
  }
  if (!(await isReached(holds, TIMEOUT_MS))) throw new Error(`timed out waiting until ${description}${reason}`)
}

/** With one queue, a plain send keeps the order of its key, and a stock client still retries it. */
export function createTopic(topic: string, admin: Admin, raftmq: (args: string[]) => Promise<unknown>): Promise<void> {
  const isGrpc = topic.startsWith('grpc')
  return until(`the topic ${topic} exists`, async () => {
    await admin.createTopic({ topic, queues: 1, messageType: isGrpc ? 'FIFO' : undefined })
    await admin.createGroup(topic)
    if (!isGrpc) return true
    await raftmq(['group', 'set', topic, 'consumeMessageOrderly=true'])
    // Otherwise the group would start at the end of the queue as of its first receive.
    await raftmq(['group', 'reset', topic, '-t', topic, '--to-first', '--yes'])
    return true
  })
}

/** Passes the arguments of this process to `run`, prints its result as JSON, and exits. */
export async function laneMain(run: (dir: string, planJson: string) => Promise<unknown>): Promise<void> {
  // The parent holds standard input open, so this process does not outlive it.
  process.stdin.resume().on('end', () => process.exit(1))
  try {
    if (process.pid !== 1)
      throw new Error('a lane changes mounts and networks; start it with npm run chaos -- failover')
    const [dir = '', planJson = ''] = process.argv.slice(2)
    process.stdout.write(JSON.stringify(await run(dir, planJson)), () => process.exit(0))
  } catch (error) {
    console.error(errorMessage(error))
    process.exit(1)
  }
}
