/** Whether ports are free: those a local cluster wants, asked before anything is made, or any that are. */
import { createServer } from 'node:net'
import { assert } from '../lib/assert.ts'
import { errorCode } from '../lib/errors.ts'
import type { Random } from '../lib/prng.ts'
import { HOST, planErrors, type NodePlan } from './cluster-plan.ts'

/** @throws `CLUSTER_INVALID` that names the first port in use, whose it is, and the option to change. */
export async function checkPortsAreFree(plans: readonly NodePlan[], namesrvPort: number): Promise<void> {
  const wanted = [
    { port: namesrvPort, whose: 'the name server', option: '--namesrv-port' },
    ...plans.flatMap(({ broker, id, ports }) => [
      { port: ports.client, whose: `${broker} ${id}`, option: '--port' },
      { port: ports.peer, whose: `${broker} ${id} for its peers`, option: '--port' },
    ]),
  ]
  for (const { port, whose, option } of wanted) {
    if (await isFree(port)) continue
    const message = `port ${port} of ${whose} is in use by another process: end that, or choose another ${option}`
    throw planErrors.create('CLUSTER_INVALID', message)
  }
}

/** Below what systems give to outgoing connections (from 32,768 on Linux), which come and go at any moment. */
const UNUSED_FROM = 15_000
const UNUSED_TO = 31_000
/** A process draws from a part of its own, so that it seldom takes the port of another's node that is down for a moment. */
const PARTS = 16
const PART_PORTS = (UNUSED_TO - UNUSED_FROM) / PARTS
const DRAWS_MAX = 10_000

/** What this process was given: what nobody listens on now may be the port of a node that comes back. */
const given = new Set<number>()

/** `count` ports, all different, on which nobody listened a moment ago, and that no call before was given. */
export async function unusedPorts(count: number, random: Random): Promise<readonly number[]> {
  const ports: number[] = []
  const from = UNUSED_FROM + (process.pid % PARTS) * PART_PORTS
  if (given.size + count > PART_PORTS / 2) given.clear()
  for (let draw = 0; ports.length < count; draw++) {
    assert(draw < DRAWS_MAX, 'there are % unused ports from % on', count, from)
    const port = random.integer(from, from + PART_PORTS - 1)
    if (given.has(port)) continue
    given.add(port)
    if (await isFree(port)) ports.push(port)
  }
  return ports
}

/** Whether something did not start as another process listens at its port. */
export function isPortTaken(error: unknown): boolean {
  const cause = error instanceof Error ? error.cause : undefined
  return [error, cause].some((one) => errorCode(one) === 'EADDRINUSE')
}

/** Any other trouble than a port in use is left to whoever listens there in earnest. */
function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', (error) => resolve(errorCode(error) !== 'EADDRINUSE'))
    server.listen(port, HOST, () => server.close(() => resolve(true)))
  })
}
