import type { Command } from 'commander'
import { readNodes } from '../../../client/admin/base/node-statuses.ts'
import { maintenanceContracts } from '../../../domain/contracts/maintenance.ts'
import { tierFindings, type TierMember, tierMembers } from '../../../tools/doctor/tier.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  pluralize,
  print,
  printJson,
  printReport,
  processIo,
  reportChange,
  withAdmin,
  withConnection,
} from '../../support/client-io.ts'
import { brokerOption, withOneBroker } from '../../support/broker-option.ts'
import { confirm, confirming } from '../../support/confirm.ts'
import { formatBytes } from '../../../lib/format-bytes.ts'

export function register(program: Command, io: ClientIo = processIo()): void {
  const tier = program
    .command('tier')
    .description(
      'With tierUrl set, the topics whose maximum age exceeds fileReservedTime are kept in an object store ' +
        '(docs/operations/retention.md).',
    )

  clientCommand(tier, 'status', 'show what each broker group has uploaded, and whether its nodes reach the store')
    .addOption(brokerOption())
    .action((flags: ClientFlags & { readonly broker?: string }) =>
      withAdmin(flags, io, async (admin) => {
        const nodes = (await readNodes(admin)).filter(({ brokerName }) => (flags.broker ?? brokerName) === brokerName)
        if (nodes.length === 0) throw new Error(`${flags.broker ?? 'a broker group'} is not registered`)
        const members = tierMembers(nodes)
        const findings = [...tierFindings(nodes, io.clock.nowMs())]
        const silent = nodes.filter(({ status }) => status === undefined).map(({ address }) => address)
        const lines = findings.map(({ severity, problem, fix }) => `${severity}: ${problem}\n  fix: ${fix}\n`)
        if (flags.json === true) await printJson(io, { members, findings })
        else if (members.length > 0) await printReport(io, describe(members) + lines.join(''))
        else if (silent.length === 0) await print(io, 'No node has tierUrl set.\n')
        if (silent.length > 0) throw new Error(`no status from ${silent.join(', ')}`)
        const errors = findings.filter(({ severity }) => severity === 'error')
        if (errors.length > 0) throw new Error(`found ${pluralize(errors.length, 'error')}`)
      }),
    )

  const release = clientCommand(
    tier,
    'release <writer>',
    'stop keeping objects for a copy of a broker group that no longer exists',
  )
  withOneBroker(confirming(release), io, 'the broker group that remains')
    .option('--force', 'even if the copy was running within the last three hours')
    .action((writer: string, flags: ClientFlags & { readonly broker: string; readonly force?: boolean }) =>
      withConnection(flags, io, async (connection) => {
        const { broker, force } = flags
        const preview = async () => {
          await connection.call(broker, maintenanceContracts.checkTierRelease, { writer, force })
          return { plan: [`${broker} would delete the objects that only writer ${writer} needs`], broker, writer }
        }
        if (!(await confirm(io, flags, { command: 'tier release', preview }))) return
        await connection.call(broker, maintenanceContracts.releaseTierWriter, { writer, force })
        const line = `${broker} will delete the objects that only writer ${writer} needed`
        await reportChange(io, flags, line, { command: 'tier release', broker, writer })
      }),
    )
}

const time = (ms: number): string => new Date(ms).toISOString()

function describe(members: readonly TierMember[]): string {
  const rows = members.map((member) => [
    member.broker,
    member.isLeader ? `${member.id} (leader)` : member.id,
    member.state === 'ok' && (member.missingObjects ?? 0) > 0 ? 'incomplete' : member.state,
    member.topics,
    member.objects,
    formatBytes(member.storedBytes),
    formatBytes(member.pendingBytes),
    member.url === undefined ? '' : `${member.url}/${member.prefix ?? ''}`,
  ])
  const notes = members
    .filter(({ isLeader }) => isLeader)
    .flatMap(({ broker, heldUntilMs, heldFor, otherWriters }) => [
      ...(heldUntilMs === undefined ? [] : [`${broker} keeps the objects of its backups until ${time(heldUntilMs)}\n`]),
      ...(heldFor === undefined
        ? []
        : [
            `${broker} keeps the objects of all backups since ${time(heldFor.sinceMs)}, while ${heldFor.store} has them\n`,
          ]),
      ...otherWriters.map(
        ({ writer, publishedMs }) => `${broker} shares objects with writer ${writer}, last seen ${time(publishedMs)}\n`,
      ),
    ])
  return (
    formatTable(['broker', 'node', 'store', 'topics', 'objects', 'stored', 'pending', 'location'], rows) +
    notes.join('')
  )
}
