/** Checks and allocates ports for local clusters. */
import { createServer } from 'node:net'
import { assert } from '../lib/assert.ts'
import { errorCode } from '../lib/errors.ts'
import type { Random } from '../lib/prng.ts'
import { HOST, planErrors, type NodePlan } from './cluster-plan.ts'

/** @throws `CLUSTER_INVALID` naming the first port in use, its purpose and the option to change. */
export async function checkPortsAreFree(plans: readonly NodePlan[], namesrvPort: number): Promise<void> {
  const wanted = [
    { port: namesrvPort, whose: 'name server', option: '--namesrv-port' },
    ...plans.flatMap(({ broker, id, ports }) => [
      { port: ports.client, whose: `${broker} ${id}`, option: '--port' },
      { port: ports.peer, whose: `${broker} ${id} peer port`, option: '--port' },
    ]),
  ]
  for (const { port, whose, option } of wanted) {
    if (await isFree(port)) continue
    const message = `port ${port} (${whose}) is already in use; stop the other process or choose another ${option}`
    throw planErrors.create('CLUSTER_INVALID', message)
  }
}

/** Below the ephemeral port range (32,768 and up on Linux), which outgoing connections can take at any time. */
const UNUSED_FROM = 15_000
const UNUSED_TO = 31_000
/**
 * Each process uses a partition chosen by its pid, so that it rarely takes the port of another process's stopped node.
 */
const PARTS = 16
const PART_PORTS = (UNUSED_TO - UNUSED_FROM) / PARTS
const DRAWS_MAX = 10_000

/** Ports already allocated by this process. One that is free now may belong to a node that will restart. */
const given = new Set<number>()

/** Allocates `count` distinct ports that are currently free and were not allocated recently. */
export async function unusedPorts(count: number, random: Random): Promise<readonly number[]> {
  const ports: number[] = []
  const from = UNUSED_FROM + (process.pid % PARTS) * PART_PORTS
  if (given.size + count > PART_PORTS / 2) given.clear()
  for (let draw = 0; ports.length < count; draw++) {
    assert(draw < DRAWS_MAX, 'found % free ports starting at %', count, from)
    const port = random.integer(from, from + PART_PORTS - 1)
    if (given.has(port)) continue
    given.add(port)
    if (await isFree(port)) ports.push(port)
  }
  return ports
}

/** Whether the error or its cause is EADDRINUSE. */
export function isPortTaken(error: unknown): boolean {
  const cause = error instanceof Error ? error.cause : undefined
  return [error, cause].some((one) => errorCode(one) === 'EADDRINUSE')
}

/** Errors other than EADDRINUSE are left for the real listener to report. */
function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', (error) => resolve(errorCode(error) !== 'EADDRINUSE'))
    server.listen(port, HOST, () => server.close(() => resolve(true)))
  })
}
