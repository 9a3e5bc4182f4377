import type { Command } from 'commander'
import type { Admin } from '../../../client/admin/admin.ts'
import type { DrainStatus, Remainder } from '../../../client/admin/brokers/drain.ts'
import { clientErrors, responseCodeOf } from '../../../client/core/errors.ts'
import { sleep } from '../../../lib/clock.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { ResponseCode } from '../../../remoting/codes.ts'
import { usageError } from '../../support/arguments.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  print,
  printJson,
  printStatus,
  reportChange,
  withAdmin,
  printReport,
} from '../../support/client-io.ts'

interface DrainFlags extends ClientFlags {
  readonly createTopics?: boolean
  readonly force?: boolean
  readonly status?: boolean
  readonly wait?: boolean
}

const ELECTION_MS = 10_000
const POLL_MS = 1_000

export function addDrainCommands(cluster: Command, io: ClientIo): void {
  clientCommand(cluster, 'drain <group>', 'stop writes to a broker group, move what can move, and show what remains')
    .option('--create-topics', 'first create the topics that only this group has in another group')
    .option('--force', 'drain even if sends will fail')
    .option('--status', 'only show what the group holds')
    .option('--wait', 'show the progress until nothing remains; the drain continues if this is interrupted')
    .action((group: string, flags: DrainFlags, command: Command) => {
      if (flags.status === true && (flags.force ?? flags.createTopics) === true)
        usageError(command, '--status changes nothing, so it cannot be used with --force or --create-topics')
      return withAdmin(flags, io, (admin) => drain(admin, group, flags, io))
    })
  clientCommand(cluster, 'undrain <group>', 'let a draining broker group accept writes again').action(
    (group: string, flags: ClientFlags) =>
      withAdmin(flags, io, async (admin) => {
        await admin.undrainBrokerGroup(group)
        await reportChange(io, flags, `${group} is active; what has moved away stays there`, {
          command: 'cluster undrain',
          group,
        })
      }),
  )
  clientCommand(cluster, 'remove <group>', 'remove a drained broker group from the cluster')
    .option('--force', 'remove it even if it is down or not empty, and lose what it holds')
    .action((group: string, flags: DrainFlags) =>
      withAdmin(flags, io, async (admin) => {
        const { lost } = await admin.removeBrokerGroup(group, { force: flags.force })
        const line = `${group} is removed; stop its nodes${lost.length === 0 ? '' : '. The cluster has lost:'}`
        await reportChange(io, flags, line, { command: 'cluster remove', group, lost })
        if (flags.json !== true && lost.length > 0) await print(io, lossTable(lost))
      }),
    )
}

async function drain(admin: Admin, group: string, flags: DrainFlags, io: ClientIo): Promise<void> {
  const { force, createTopics } = flags
  const { warnings } = flags.status === true ? { warnings: [] } : await start(admin, group, { force, createTopics }, io)
  for (const warning of warnings) printStatus(io, `warning: ${warning}`)
  if (flags.status !== true) printStatus(io, `${group} is draining`)
  const status = await (flags.wait === true ? waitUntilEmpty(admin, group, io) : admin.drainStatus(group))
  if (flags.json === true) return printJson(io, { command: 'cluster drain', group, ...status, warnings })
  if (status.remains.length > 0) await printReport(io, remainsTable(status.remains))
  for (const note of status.notes) printStatus(io, `note: ${note}`)
  if (status.state !== 'draining') printStatus(io, `${group} is ${status.state}`)
  else if (status.remains.length === 0) printStatus(io, `nothing remains; run: raftmq cluster remove ${group}`)
  else printStatus(io, `to follow the progress, run: raftmq cluster drain ${group} --wait`)
}

/** Waits out an election, because the group may have lost its leader just before. */
async function start(admin: Admin, group: string, options: Parameters<Admin['drainBrokerGroup']>[1], io: ClientIo) {
  const deadlineMs = io.clock.monotonicMs() + ELECTION_MS
  for (; ; await sleep(io.clock, POLL_MS)) {
    try {
      return await admin.drainBrokerGroup(group, options)
    } catch (error) {
      const isTransient = ['CLIENT_NO_LEADER', 'CLIENT_CONNECT'].includes(errorCode(error) ?? '')
      if (!isTransient || io.clock.monotonicMs() > deadlineMs) throw error
    }
  }
}

/** Continues through elections and outages. */
async function waitUntilEmpty(admin: Admin, group: string, io: ClientIo): Promise<DrainStatus> {
  const advised = new Set<string>()
  for (let last = '', polls = 0; ; polls++) {
    const startMs = io.clock.monotonicMs()
    const status = await admin.drainStatus(group).catch((error: unknown) => {
      if (responseCodeOf(error) === ResponseCode.NO_PERMISSION) throw error
      return `waiting for ${group}: ${errorMessage(error)}`
    })
    if (typeof status !== 'string' && status.state === 'draining' && status.remains.length === 0) return status
    if (typeof status === 'string' || status.state !== 'draining') {
      // The group itself may be behind, or gone.
      const clusters = await admin.describeClusters().catch(() => undefined)
      const state = clusters?.flatMap(({ groups }) => groups).find(({ name }) => name === group)?.state
      if (state === 'removed') return { state, remains: [], notes: [] }
      if (state !== 'draining' && (state !== undefined || (polls === 0 && clusters !== undefined)))
        throw clientErrors.create('CLIENT_REJECTED', `${group} is ${state ?? 'unknown'}, not draining`)
    }
    const line = typeof status === 'string' ? status : `remaining: ${totals(status.remains)}`
    if (line !== last) printStatus(io, (last = line))
    for (const { kind, name, remedy } of typeof status === 'string' ? [] : status.remains) {
      if (remedy !== undefined && !advised.has(kind + name)) printStatus(io, `  ${kind}, ${name}: ${remedy}`)
      if (remedy !== undefined) advised.add(kind + name)
    }
    // Counting many messages must not take the time that the group needs to move them.
    const elapsedMs = typeof status === 'string' ? 0 : io.clock.monotonicMs() - startMs
    await sleep(io.clock, Math.max(POLL_MS, 4 * elapsedMs))
  }
}

function totals(remains: readonly Remainder[]): string {
  const counts = new Map<string, number>()
  for (const { kind, count } of remains) counts.set(kind, count + (counts.get(kind) ?? 0))
  return Array.from(counts, ([kind, count]) => `${kind} ${count}`).join(', ')
}

const remainsTable = (remains: readonly Remainder[]): string =>
  formatTable(
    ['REMAINING', 'NAME', 'COUNT', 'ACTION'],
    remains.map(({ kind, name, count, remedy = 'wait' }) => [kind, name, count, remedy]),
  )

const lossTable = (lost: readonly Remainder[]): string =>
  formatTable(
    ['LOST', 'NAME', 'COUNT'],
    lost.map(({ kind, name, count }) => [kind, name, count]),
  )
