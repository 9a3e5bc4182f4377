/** `raftmq cluster place`: shows or changes which broker group holds the MQTT and JMS state. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Argument, type Command } from 'commander'
import {
  PLACEMENT_NAMES,
  placementContracts,
  type PlacementName,
  type PlacementStatus,
} from '../../../domain/contracts/placements.ts'
import { describeClusters } from '../../../client/admin/base/cluster.ts'
import type { AdminConnection } from '../../../client/admin/base/connection.ts'
import { errorMessage } from '../../../lib/errors.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  printJson,
  printStatus,
  reportChange,
  withConnection,
  printReport,
} from '../../support/client-io.ts'

interface PlaceFlags extends ClientFlags {
  readonly toBroker?: string
  readonly wait: boolean
}

const POLL_MS = 200
/** The command gives up after a problem has lasted this long. The move does not. */
const PROBLEM_MS = 30_000

export function addPlaceCommand(cluster: Command, io: ClientIo): void {
  clientCommand(cluster, 'place', 'show or change the broker group that holds the MQTT or JMS state')
    .addArgument(new Argument('[state]', 'the state to show or move').choices(PLACEMENT_NAMES))
    .option('--to-broker <name>', 'move it to this broker group')
    .option('--no-wait', 'return once the move is recorded; it continues without this command either way')
    .action((name: PlacementName | undefined, flags: PlaceFlags) =>
      withConnection(flags, io, async (connection) => {
        const { toBroker: to } = flags
        if (to === undefined) return show(connection, io, flags, name)
        if (name === undefined) throw new Error(`name the state to move to ${to}: ${PLACEMENT_NAMES.join(' or ')}`)
        await connection.call(to, placementContracts.place, { name, brokerName: to })
        if (flags.wait) await untilMoved(connection, io, name, to)
        const line = flags.wait
          ? `${to} holds the ${name.toUpperCase()} state`
          : `the ${name.toUpperCase()} state will move to ${to}`
        await reportChange(io, flags, line, { command: 'cluster place', name, to })
      }),
    )
}

/** A group that can answer for its cluster. */
const memberOf = ({ groups }: Awaited<ReturnType<typeof describeClusters>>[number]): string =>
  groups.find(({ isCurrent, state }) => isCurrent && state !== 'removed')?.name ?? ''

async function placementsAt(connection: AdminConnection, broker: string): Promise<readonly PlacementStatus[]> {
  return (await connection.call(broker, placementContracts.listPlacements, {})).placements
}

/** Adds the view of the holder, which knows how far a move has come. */
async function withProgress(connection: AdminConnection, listed: PlacementStatus) {
  const { name, brokerName, target } = listed
  const { state, problem } = await placementsAt(connection, brokerName).then(
    (all) => all.find((one) => one.name === name) ?? listed,
    (error: unknown) => ({ state: undefined, problem: `${brokerName} does not respond: ${errorMessage(error)}` }),
  )
  return { name, brokerName, movingTo: target === brokerName ? undefined : target, state, problem }
}

async function show(
  connection: AdminConnection,
  io: ClientIo,
  flags: ClientFlags,
  only: string | undefined,
): Promise<void> {
  const rows = []
  for (const cluster of await describeClusters(connection)) {
    const { clusterName } = cluster
    const listed = await placementsAt(connection, memberOf(cluster))
    for (const one of listed) {
      if (one.name === (only ?? one.name)) rows.push({ clusterName, ...(await withProgress(connection, one)) })
    }
  }
  if (rows.length === 0) throw new Error('no RaftMQ broker group that belongs to a cluster has responded')
  if (flags.json === true) return printJson(io, rows)
  const cells = rows.map(({ clusterName, name, brokerName, movingTo = '', state = '', problem = '' }) => [
    clusterName,
    name,
    brokerName,
    state,
    movingTo,
    problem,
  ])
  await printReport(io, formatTable(['cluster', 'placement', 'holder', 'state', 'moving to', 'problem'], cells))
}

async function untilMoved(connection: AdminConnection, io: ClientIo, name: PlacementName, to: string): Promise<void> {
  let shown = ''
  let healthyMs = performance.now()
  for (; ; await sleep(POLL_MS)) {
    const listed = await placementsAt(connection, to).then(
      (all) => all.find((one) => one.name === name) ?? `${to} does not know the placement`,
      (error: unknown) => `${to} does not respond: ${errorMessage(error)}`,
    )
    let line = 'waiting'
    let problem: string | undefined = typeof listed === 'string' ? listed : undefined
    if (typeof listed !== 'string') {
      if (listed.brokerName === to && listed.state === 'held') return
      if (listed.target !== to) problem = `the state is now placed in ${listed.target}`
      else {
        const progress = await withProgress(connection, listed)
        line = `${listed.brokerName}: ${progress.state ?? 'unknown'}, ${to}: ${listed.state}`
        problem = progress.problem ?? listed.problem
      }
    }
    if (problem === undefined) healthyMs = performance.now()
    else if (performance.now() - healthyMs > PROBLEM_MS) {
      throw new Error(
        `the move is recorded, but has not completed: ${problem}; to cancel it, place the state in its current holder`,
      )
    }
    const status = problem === undefined ? line : `${line} (${problem})`
    if (status !== shown) printStatus(io, status)
    shown = status
  }
}
