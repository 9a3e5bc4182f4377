/**
 * Converts the exported users and ACLs of a RocketMQ broker, whose own copy is in RocksDB, to the commands that create
 * them.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { aclCommands } from '../../broker/foundation/auth/acls.ts'
import { parseNewUser, parsePolicy, parseSubject } from '../../broker/foundation/auth/handlers.ts'
import { userCommands } from '../../broker/foundation/auth/users.ts'
import type { Command } from '../../broker/foundation/common/ports.ts'
import { UsersFile } from '../../client/admin/migration/user-transfer.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Findings } from '../../domain/migration-findings.ts'
import { badSource } from './errors.ts'
import type { StockStore } from './stock-store.ts'

/** Throws `MIGRATION_SOURCE` if a broker would refuse a user or a rule of the file. */
export function accessOf(
  store: StockStore,
  usersFile: string | undefined,
  findings: Findings,
): Record<'users' | 'acls', Command[]> {
  if (usersFile === undefined) {
    const databases = ['config/users', 'config/acls'].flatMap((name) =>
      store.hasRocksDb(name) ? join(store.root, name) : [],
    )
    findings.list('rocksdb-users', 'users or ACLs are in RocksDB', databases)
    // The store may have no database although the source has users, because `authConfigPath` may lead out of the store.
    if (databases.length === 0 && store.isEnabled('authenticationEnabled')) {
      findings.add('rocksdb-users', 'the source has authenticationEnabled=true, so it has users in RocksDB')
    }
    return { users: [], acls: [] }
  }
  let item = 'its contents'
  try {
    const file = UsersFile.decode(readFileSync(usersFile))
    const names = new Set<string>()
    const users = file.users.map(({ username = '', ...user }) => {
      item = `user ${username}`
      if (names.size === names.add(username).size) throw new Error('it is listed twice')
      return userCommands.create({ user: parseNewUser({ username, ...user }), isBySuper: true })
    })
    const acls = file.acls.flatMap(({ subject, policies }) => {
      item = `the ACL of ${subject}`
      const username = parseSubject(subject)
      const rules = policies.filter(({ entries }) => entries.length > 0)
      if (!names.has(username)) throw new Error('the file lacks its user')
      return rules.length === 0 ? [] : aclCommands.update({ username, policies: rules.map(parsePolicy) })
    })
    return { users, acls }
  } catch (error) {
    throw badSource(`${usersFile}: cannot read ${item}: ${errorMessage(error)}`)
  }
}
