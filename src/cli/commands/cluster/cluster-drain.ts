import { type Command, Option } from 'commander'
import { Admin } from '../../../client/admin/admin.ts'
import { Drains } from '../../../client/admin/brokers/drain.ts'
import { clientErrors, responseCodeOf } from '../../../client/core/errors.ts'
import type { DrainStatus, Remainder } from '../../../domain/contracts/drains.ts'
import { sleep } from '../../../lib/clock.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { ResponseCode } from '../../../remoting/codes.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  print,
  printJson,
  printStatus,
  reportChange,
  withConnection,
  printReport,
} from '../../support/client-io.ts'
import type { AdminConnection } from '../../../client/admin/base/connection.ts'
import { BrokerStats } from '../../../client/admin/brokers/broker-stats.ts'
import { keyMappingWarning } from '../../../client/admin/topics/key-mapping.ts'
import { Perm } from '../../../domain/topic-flags.ts'
import { confirm, type ConfirmFlags, confirming } from '../../support/confirm.ts'

interface DrainFlags extends ClientFlags, ConfirmFlags {
  readonly createTopics?: boolean
  readonly force?: boolean
  readonly routesOnly?: boolean
  readonly wait?: boolean
}

const ELECTION_MS = 10_000
const POLL_MS = 1_000

export function addDrainCommands(cluster: Command, io: ClientIo): void {
  const add = (usage: string, description: string, action: Action): Command =>
    confirming(clientCommand(cluster, usage, description)).action((group: string, flags: DrainFlags) =>
      withConnection(flags, io, (connection) => action(connection, group, flags, io)),
    )
  add('drain <group>', 'stop writes to a broker group, move what can move, and show what remains', drain)
    .option('--create-topics', 'first create the topics that only this group has in another group')
    .option('--force', 'drain even if sends will fail')
    .option('--wait', 'show the progress until nothing remains; the drain continues if this is interrupted')
    .addOption(
      new Option(
        '--routes-only',
        'only make its routes read-only, so that producers move away; moves nothing, and also works for a RocketMQ broker',
      ).conflicts(['createTopics', 'force', 'wait']),
    )
  add('undrain <group>', 'let a draining broker group accept writes again', undrain)
  add('remove <group>', 'remove a drained broker group from the cluster', remove).option(
    '--force',
    'remove it even if it is down or not empty, and lose what it holds',
  )
}

type Action = (connection: AdminConnection, group: string, flags: DrainFlags, io: ClientIo) => Promise<void>

const remapping = (group: string, change: string): string =>
  keyMappingWarning(`the topics that are not static ${change} their write queues on ${group}`)

/** Undefined unless it is a RaftMQ group whose cluster responds. */
const stateOf = async (admin: Admin, group: string): Promise<string | undefined> =>
  (await admin.describeClusters()).flatMap(({ groups }) => groups).find(({ name }) => name === group)?.state

/** `brokerPermission`, which RocketMQ brokers have too, decides whether the routes to a group are writable. */
async function permissionOf(connection: AdminConnection, group: string): Promise<number> {
  return Number((await new BrokerStats(connection).config(group)).get('brokerPermission') ?? Perm.read | Perm.write)
}

const setPermission = (connection: AdminConnection, group: string, permission: number): Promise<void> =>
  new Admin(connection).updateConfig(group, { brokerPermission: String(permission) })

const closeRoutes: Action = async (connection, group, flags, io) => {
  const permission = await permissionOf(connection, group)
  const asks = (permission & Perm.write) !== 0
  const warnings = asks ? [remapping(group, 'lose'), `sends to the topics that only ${group} has will fail`] : []
  const preview = async () => ({ plan: [`would make the routes to ${group} read-only`], group })
  if (!(await confirm(io, flags, { command: 'cluster drain', warnings, asks, preview }))) return
  await setPermission(connection, group, permission & ~Perm.write)
  const line = `the routes to ${group} are read-only; producers notice that within 30 s`
  await reportChange(io, flags, line, { command: 'cluster drain', group, isRoutesOnly: true })
}

const undrain: Action = async (connection, group, flags, io) => {
  const admin = new Admin(connection)
  const state = await stateOf(admin, group)
  // A member can be undrained while it is down.
  const permission = await permissionOf(connection, group).catch((error: unknown) => {
    if (state === undefined) throw error
    return Perm.write
  })
  const hasClosedRoutes = (permission & Perm.write) === 0
  const asks = state === 'draining' || hasClosedRoutes
  const preview = async () => {
    if (state === 'removed' || state === 'joining') throw new Error(`${group} is ${state}, not draining`)
    return { plan: [asks ? `would let ${group} accept writes again` : `${group} already accepts writes`], group }
  }
  const warnings = asks ? [remapping(group, 'regain')] : []
  if (!(await confirm(io, flags, { command: 'cluster undrain', warnings, asks, preview }))) return
  if (state !== undefined || !hasClosedRoutes) await admin.undrainBrokerGroup(group)
  if (hasClosedRoutes) await setPermission(connection, group, permission | Perm.write)
  await reportChange(io, flags, `${group} is active; what has moved away stays there`, {
    command: 'cluster undrain',
    group,
  })
}

const remove: Action = async (connection, group, flags, io) => {
  const { force } = flags
  const preview = async () => {
    const { lost } = await new Drains(connection).checkRemoval(group, { force })
    const losses = lost.length === 0 ? [] : ['The cluster would lose:', lossTable(lost).trimEnd()]
    return { plan: [`would remove ${group} from the cluster`, ...losses], group, lost }
  }
  if (!(await confirm(io, flags, { command: 'cluster remove', preview }))) return
  const { lost } = await new Admin(connection).removeBrokerGroup(group, { force })
  const line = `${group} is removed; stop its nodes${lost.length === 0 ? '' : '. The cluster has lost:'}`
  await reportChange(io, flags, line, { command: 'cluster remove', group, lost })
  if (flags.json !== true && lost.length > 0) await print(io, lossTable(lost))
}

const drain: Action = async (connection, group, flags, io) => {
  if (flags.routesOnly === true) return closeRoutes(connection, group, flags, io)
  const admin = new Admin(connection)
  const options = { force: flags.force, createTopics: flags.createTopics }
  const state = await stateOf(admin, group)
  const preview = async () => {
    // A forced drain does not need the group to respond.
    const status = await admin.drainStatus(group).catch(() => undefined)
    const holdings = status === undefined || status.remains.length === 0 ? [] : [remainsTable(status.remains).trimEnd()]
    const lines = [...holdings, ...(status?.notes ?? []).map((note) => `note: ${note}`)]
    const { warnings } = await new Drains(connection).checkDrain(group, options).catch((error: unknown) => {
      // What the group holds is of interest even if it cannot be drained.
      for (const line of lines) printStatus(io, line)
      throw error
    })
    const outcome = state === 'draining' ? `${group} is draining` : `would stop writes to ${group}`
    return { plan: [...lines, ...warnings.map((warning) => `warning: ${warning}`), outcome], group, ...status }
  }
  const warnings = state === 'active' ? [remapping(group, 'lose')] : []
  if (!(await confirm(io, flags, { command: 'cluster drain', warnings, asks: state !== 'draining', preview }))) return
  const started = await start(admin, group, options, io)
  for (const warning of started.warnings) printStatus(io, `warning: ${warning}`)
  printStatus(io, `${group} is draining`)
  // The drain now keeps the routes read-only. Unlike the setting of --routes-only, it lets consumers return messages.
  const permission = await permissionOf(connection, group).catch(() => Perm.write)
  if ((permission & Perm.write) === 0) await setPermission(connection, group, permission | Perm.write)
  return report(admin, group, started.warnings, flags, io)
}

async function report(admin: Admin, group: string, warnings: readonly string[], flags: DrainFlags, io: ClientIo) {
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
      if (state !== 'draining' && (state !== undefined || (polls === 0 && clusters !== undefined))) {
        throw clientErrors.create('CLIENT_REJECTED', `${group} is ${state ?? 'unknown'}, not draining`)
      }
    }
    const line = typeof status === 'string' ? status : `remaining: ${totals(status.remains)}`
    if (line !== last) printStatus(io, line)
    last = line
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
