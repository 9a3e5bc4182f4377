import type { Command } from 'commander'
import type { Operation, ResultOf } from '../../../broker/foundation/api/operation.ts'
import { upgradeOperations } from '../../../broker/foundation/upgrade/operations.ts'
import { Admin } from '../../../client/admin/admin.ts'
import { clientErrors, responseCodeOf } from '../../../client/core/errors.ts'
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
  withAdmin,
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

type UpgradeState = ResultOf<typeof upgradeOperations.describeUpgrade>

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
      withAdmin(flags, io, async (admin) => {
        const { broker } = flags
        const preview = () => previewFinalization(admin, broker, flags.level)
        if (!(await confirm(io, flags, { command: 'upgrade finalize', preview }))) return
        const result = await call(admin, broker, upgradeOperations.finalizeUpgrade, { level: flags.level }).catch(
          (error: unknown) => {
            if (
              responseCodeOf(error) === ResponseCode.ILLEGAL_OPERATION ||
              responseCodeOf(error) === ResponseCode.NO_PERMISSION
            ) {
              throw error
            }
            const advice =
              'the upgrade may have been finalized: run "raftmq upgrade status" before rolling back any node'
            throw new Error(`${errorMessage(error)}; ${advice}`, { cause: error })
          },
        )
        const line =
          result.level === result.previousLevel
            ? `${broker} is already at feature level ${result.level}`
            : `${broker} is now at feature level ${result.level}; its nodes can no longer be rolled back`
        await reportChange(io, flags, line, { command: 'upgrade finalize', broker, ...result })
      }),
    )
}

async function previewFinalization(admin: Admin, broker: string, requested: number | undefined): Promise<Preview> {
  const { level: previousLevel, members } = await call(admin, broker, upgradeOperations.describeUpgrade, {})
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

async function call<Request extends object, Result>(
  admin: Admin,
  broker: string,
  operation: Operation<Request, Result>,
  request: Request,
): Promise<Result> {
  const result = await admin.call(broker, operation.name, request)
  if (operation.result(result)) return result
  throw clientErrors.create('CLIENT_PROTOCOL', `${broker} sent a malformed result for ${operation.name}`)
}

async function status(
  connection: AdminConnection,
  { broker, json = false }: UpgradeFlags,
  io: ClientIo,
): Promise<void> {
  const admin = new Admin(connection)
  const names =
    broker === undefined
      ? [...(await admin.brokers()).map(({ brokerName }) => brokerName), ...(await missingGroups(connection))]
      : [broker]
  if (names.length === 0) throw clientErrors.create('CLIENT_OPTION', 'no broker group is registered')
  const outcomes = await Promise.allSettled(
    names.map(async (name) => ({ broker: name, ...(await call(admin, name, upgradeOperations.describeUpgrade, {})) })),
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
