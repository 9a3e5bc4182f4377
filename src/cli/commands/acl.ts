import type { Command } from 'commander'
import { Access, usernameOf } from '../../client/admin/access.ts'
import type { BrokerSelector } from '../../client/admin/connection.ts'
import type { AclInfo } from '../../remoting/bodies/auth.ts'
import {
  counted,
  jsonOption,
  namesrvOption,
  note,
  print,
  processIo,
  table,
  tell,
  withConnection,
  withWhich,
} from './client-io.ts'
import type { ClientIo } from './client-io.ts'

interface AclFlags extends BrokerSelector {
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
    .description(
      'Manage the permissions of users on brokers that have authorization enabled (docs/operations/security.md).',
    )
  const command = (words: string, description: string): Command =>
    acl.command(words).description(description).addOption(namesrvOption()).addOption(jsonOption())

  withWhich(command('list', 'list the permissions of all users')).action((flags: AclFlags) =>
    withConnection(flags, io, async (at) => show(io, flags, await new Access(at).acls(flags))),
  )
  withWhich(command('show <user>', 'show the permissions of one user')).action((user: string, flags: AclFlags) =>
    withConnection(flags, io, async (at) => show(io, flags, [await new Access(at).acl(user, flags)])),
  )
  withWhich(
    command(
      'set <user> <resources...>',
      'allow or deny actions on resources (Topic:NAME, Group:PREFIX*, Cluster:* or *)',
    ),
  )
    .requiredOption(
      '--actions <names>',
      'All, or a comma-separated subset of Pub,Sub,Create,Update,Delete,Get,List',
      words,
    )
    .option(
      '--source <addresses>',
      'apply only to these source addresses or CIDR ranges, e.g. 10.0.0.0/8,127.0.0.1',
      words,
      [],
    )
    .option('--deny', 'deny the actions; overrides rules for broader resources')
    .action((user: string, resources: readonly string[], flags: SetFlags) =>
      withConnection(flags, io, async (at) => {
        const { actions, source: sourceIps, deny = false } = flags
        const decision = deny ? 'Deny' : 'Allow'
        const rights = resources.map((resource) => ({ resource, actions, sourceIps, decision }) as const)
        await new Access(at).setAcl(user, rights, flags)
        const line = `${user} ${deny ? 'denied' : 'allowed'} ${actions.join(', ')}: ${resources.join(', ')}`
        await tell(io, flags, line, { command: 'acl set', user, rights })
      }),
    )
  withWhich(
    command('delete <user> [resource]', 'delete the rules of a user for one resource, or for all resources'),
  ).action((user: string, resource: string | undefined, flags: AclFlags) =>
    withConnection(flags, io, async (at) => {
      await new Access(at).deleteAcl(user, resource, flags)
      const line = `deleted the ACL rules of ${user}${resource === undefined ? '' : ` for ${resource}`}`
      await tell(io, flags, line, { command: 'acl delete', user, resource })
    }),
  )
  command('copy [users...]', 'copy ACL rules from one broker group to another (default: all users)')
    .requiredOption('--from <broker>', 'source broker group')
    .requiredOption('--to <broker>', 'destination broker group')
    .action((names: readonly string[], { from, to, ...flags }: CopyFlags) =>
      withConnection(flags, io, async (at) => {
        const users = await new Access(at).copyAcls(names, from, to)
        const line = `copied the ACL rules of ${counted(users.length, 'user')} to ${to}`
        await tell(io, flags, line, { command: 'acl copy', users, from, to })
      }),
    )
}

const words = (text: string): readonly string[] => text.split(',').map((word) => word.trim())

async function show(io: ClientIo, { json = false }: AclFlags, acls: readonly AclInfo[]): Promise<void> {
  const rights = acls.flatMap(({ subject, policies }) =>
    policies.flatMap(({ policyType, entries }) =>
      entries.map((entry) => ({ user: usernameOf(subject), policyType, ...entry })),
    ),
  )
  if (json) return print(io, `${JSON.stringify(rights)}\n`)
  if (rights.length === 0) return note(io, 'no ACL rules found')
  const rows = rights.map(({ user, policyType = '', resource = '', actions, sourceIps, decision = '' }) => {
    return [user, resource, actions.join(','), sourceIps.join(',') || 'any', decision, policyType]
  })
  await print(io, table(['user', 'resource', 'actions', 'source', 'decision', 'policy'], rows))
}
