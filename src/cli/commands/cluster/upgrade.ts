import type { Command } from 'commander'
import { clientErrors, responseCodeOf } from '../../../client/core/errors.ts'
import type { ResultOf } from '../../../domain/contracts/contract.ts'
import { maintenanceContracts } from '../../../domain/contracts/maintenance.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { ResponseCode } from '../../../remoting/codes.ts'
import { integerArgument } from '../../support/arguments.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  printJson,
  processIo,
  reportChange,
  withConnection,
  printReport,
} from '../../support/client-io.ts'
import { missingGroups } from '../../../client/admin/base/change-groups.ts'
import type { AdminConnection } from '../../../client/admin/base/connection.ts'
import { brokerOption, withOneBroker } from '../../support/broker-option.ts'
import { confirm, confirming, type Preview } from '../../support/confirm.ts'

interface UpgradeFlags extends ClientFlags {
  readonly broker?: string
}

const { describeUpgrade, finalizeUpgrade } = maintenanceContracts
type UpgradeState = ResultOf<typeof describeUpgrade>

export function register(program: Command, io: ClientIo = processIo()): void {
  const upgrade = program
    .command('upgrade')
    .description(
      'A new build keeps to the feature level of its broker group, so every node can be rolled back until you finalize the upgrade ' +
        '(docs/operations/upgrades.md).',
    )
  clientCommand(upgrade, 'status', 'show the feature level of each broker group, and what its members support')
    .addOption(brokerOption())
    .action((flags: UpgradeFlags) => withConnection(flags, io, (connection) => status(connection, flags, io)))
  const finalize = clientCommand(
    upgrade,
    'finalize',
    'raise the feature level of a broker group; this cannot be undone',
  )
  withOneBroker(confirming(finalize), io)
    .option(
      '--level <level>',
      'the new level (default: the highest that a member supports)',
      integerArgument(1, 2 ** 31 - 1),
    )
    .action((flags: ClientFlags & { readonly broker: string; readonly level?: number }) =>
      withConnection(flags, io, async (connection) => {
        const { broker } = flags
        const preview = () => previewFinalization(connection, broker, flags.level)
        if (!(await confirm(io, flags, { command: 'upgrade finalize', preview }))) return
        const result = await connection
          .call(broker, finalizeUpgrade, { level: flags.level })
          .catch((error: unknown) => {
            if (
              responseCodeOf(error) === ResponseCode.ILLEGAL_OPERATION ||
              responseCodeOf(error) === ResponseCode.NO_PERMISSION
            ) {
              throw error
            }
            const advice =
              'the upgrade may have been finalized: run "raftmq upgrade status" before rolling back any node'
            throw new Error(`${errorMessage(error)}; ${advice}`, { cause: error })
          })
        const line =
          result.level === result.previousLevel
            ? `${broker} is already at feature level ${result.level}`
            : `${broker} is now at feature level ${result.level}; its nodes can no longer be rolled back`
        await reportChange(io, flags, line, { command: 'upgrade finalize', broker, ...result })
      }),
    )
}

async function previewFinalization(
  connection: AdminConnection,
  broker: string,
  requested: number | undefined,
): Promise<Preview> {
  const { level: previousLevel, members } = await connection.call(broker, describeUpgrade, {})
  const level = requested ?? Math.max(...members.map(({ supportedLevel }) => supportedLevel ?? 1))
  if (level < previousLevel) throw new Error(`the feature level is ${previousLevel} and cannot be lowered to ${level}`)
  const result = { broker, previousLevel, level }
  if (level === previousLevel) {
    return { plan: [`${broker} is already at feature level ${level}`], asks: false, ...result }
  }
  const behind = members.filter(({ supportedLevel }) => (supportedLevel ?? 0) < level).map(({ id }) => id)
  if (behind.length > 0) throw new Error(`${behind.join(', ')} did not respond, or cannot run feature level ${level}`)
  return {
    plan: [`would raise ${broker} to feature level ${level}; its nodes could then no longer be rolled back`],
    ...result,
  }
}

async function status(
  connection: AdminConnection,
  { broker, json = false }: UpgradeFlags,
  io: ClientIo,
): Promise<void> {
  const names =
    broker === undefined
      ? [...(await connection.brokers()).map(({ brokerName }) => brokerName), ...(await missingGroups(connection))]
      : [broker]
  if (names.length === 0) throw clientErrors.create('CLIENT_OPTION', 'no broker group is registered')
  const outcomes = await Promise.allSettled(
    names.map(async (name) => ({ broker: name, ...(await connection.call(name, describeUpgrade, {})) })),
  )
  const groups = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []))
  const rows = groups.map((group) => [
    group.broker,
    group.level,
    group.members.map(({ id, supportedLevel }) => `${id}: ${supportedLevel ?? 'no response'}`).join(', '),
    stateOf(group),
  ])
  if (json) await printJson(io, groups)
  else if (rows.length > 0) await printReport(io, formatTable(['broker', 'level', 'supported levels', 'state'], rows))
  const failures = outcomes.flatMap((outcome, at) =>
    outcome.status === 'rejected' ? [`${names[at]}: ${errorMessage(outcome.reason)}`] : [],
  )
  if (failures.length > 0) throw new Error(failures.join('; '))
}

function stateOf({ level, members }: UpgradeState): string {
  const highest = Math.max(...members.map(({ supportedLevel }) => supportedLevel ?? 0))
  if (highest <= level) return 'finalized'
  const behind = members.filter(({ supportedLevel }) => supportedLevel !== highest).map(({ id }) => id)
  return behind.length === 0 ? `ready to finalize level ${highest}` : `level ${highest} waits for ${behind.join(', ')}`
}
