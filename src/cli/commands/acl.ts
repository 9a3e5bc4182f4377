import type { Command } from 'commander'
import { Access, nameOf } from '../../client/admin/access.ts'
import type { Which } from '../../client/admin/connection.ts'
import type { AclInfo } from '../../remoting/bodies/auth.ts'
import { counted, jsonOption, namesrvOption, note, print, processIo, table, tell, withConnection } from './client-io.ts'
import type { ClientIo } from './client-io.ts'
import { withWhich } from './broker-selection.ts'

interface AclFlags extends Which {
  readonly namesrv: string
  readonly json?: boolean
}

interface SetFlags extends AclFlags {
  readonly actions: readonly string[]
  readonly source: readonly string[]
  readonly deny?: boolean
}

interface CopyFlags extends AclFlags {
  readonly from: string
  readonly to: string
}

export function register(program: Command, io: ClientIo = processIo()): void {
  const acl = program
    .command('acl')
    .summary('list, show, set, delete or copy what users may do')
    .description('What users may do at brokers that control access (docs/operations/security.md).')
  const command = (words: string, description: string): Command =>
    acl.command(words).description(description).addOption(namesrvOption()).addOption(jsonOption())

  withWhich(command('list', 'list what all users may do')).action((flags: AclFlags) =>
    withConnection(flags, io, async (at) => show(io, flags, await new Access(at).rights(flags))),
  )
  withWhich(command('show <user>', 'show what one user may do')).action((user: string, flags: AclFlags) =>
    withConnection(flags, io, async (at) => show(io, flags, [await new Access(at).rightsOf(user, flags)])),
  )
  withWhich(
    command('set <user> <resources...>', 'say what a user may do with Topic:NAME, Group:PREFIX*, Cluster:* or *'),
  )
    .requiredOption('--actions <names>', 'All, or some of Pub,Sub,Create,Update,Delete,Get,List', words)
    .option('--source <addresses>', 'from these addresses and ranges only: 10.0.0.0/8,127.0.0.1', words, [])
    .option('--deny', 'may not, whatever a right says that means more')
    .action((user: string, resources: readonly string[], flags: SetFlags) =>
      withConnection(flags, io, async (at) => {
        const { actions, source: sourceIps, deny = false } = flags
        const decision = deny ? 'Deny' : 'Allow'
        const rights = resources.map((resource) => ({ resource, actions, sourceIps, decision }) as const)
        await new Access(at).setRights(user, rights, flags)
        const line = `${user} ${deny ? 'may not' : 'may'} ${actions.join(', ')}: ${resources.join(', ')}`
        await tell(io, flags, line, { command: 'acl set', user, rights })
      }),
    )
  withWhich(command('delete <user> [resource]', 'forget what was said of one resource, or of all')).action(
    (user: string, resource: string | undefined, flags: AclFlags) =>
      withConnection(flags, io, async (at) => {
        await new Access(at).deleteRights(user, resource, flags)
        const line = `nothing is said any more of ${user}${resource === undefined ? '' : ` and ${resource}`}`
        await tell(io, flags, line, { command: 'acl delete', user, resource })
      }),
  )
  command('copy [users...]', 'copy what users may do from one broker group to another, of all unless some are named')
    .requiredOption('--from <broker>', 'the group that has it')
    .requiredOption('--to <broker>', 'the group that is to have it')
    .action((names: readonly string[], { from, to, ...flags }: CopyFlags) =>
      withConnection(flags, io, async (at) => {
        const users = await new Access(at).copyRights(names, from, to)
        const line = `what ${counted(users.length, 'user')} may do is copied to ${to}`
        await tell(io, flags, line, { command: 'acl copy', users, from, to })
      }),
    )
}

const words = (text: string): readonly string[] => text.split(',').map((word) => word.trim())

async function show(io: ClientIo, { json = false }: AclFlags, acls: readonly AclInfo[]): Promise<void> {
  const rights = acls.flatMap(({ subject, policies }) =>
    policies.flatMap(({ policyType, entries }) =>
      entries.map((entry) => ({ user: nameOf(subject), policyType, ...entry })),
    ),
  )
  if (json) return print(io, `${JSON.stringify(rights)}\n`)
  if (rights.length === 0) return note(io, 'nothing is said')
  const rows = rights.map(({ user, policyType = '', resource = '', actions, sourceIps, decision = '' }) => {
    return [user, resource, actions.join(','), sourceIps.join(',') || 'anywhere', decision, policyType]
  })
  await print(io, table(['user', 'resource', 'actions', 'from', 'decision', 'policy'], rows))
}
