import { Access, usernameOf } from '../../client/admin/access/access.ts'
import type { AclRule, User } from '../api/schemas.ts'
import { type Handlers, requireOnly } from './context.ts'

export const userHandlers = {
  async listUsers(_, { client }) {
    const access = new Access(client.connection)
    const [users, acls] = await Promise.all([access.users(), access.acls()])
    const policies = new Map(acls.map((acl) => [usernameOf(acl.subject), acl.policies]))
    // Passwords, which brokers reveal with `exposeUserPasswords`, are left out.
    const items = users.map(
      ({ username = '', userType, userStatus }): User => ({
        username,
        type: userType === 'Super' ? 'Super' : 'Normal',
        enabled: userStatus !== 'disable',
        rules: (policies.get(username) ?? [])
          .flatMap(({ entries }) => entries)
          .map(
            ({ resource = '', actions, sourceIps, decision }): AclRule => ({
              resource,
              actions: [...actions],
              sourceIps: [...sourceIps],
              decision: decision === 'Allow' ? 'Allow' : 'Deny',
            }),
          ),
      }),
    )
    return { items }
  },

  async createUser({ username, password, type }, { client }) {
    await new Access(client.connection).createUser(username, { password, userType: type })
    return {}
  },

  async updateUser({ username, password, type, enabled }, { client }) {
    const userStatus = enabled === undefined ? undefined : enabled ? 'enable' : 'disable'
    await new Access(client.connection).updateUser(username, { password, userType: type, userStatus })
    return {}
  },

  async deleteUser({ username }, { client }) {
    await new Access(client.connection).deleteUser(username)
    return {}
  },

  async setAclRule({ username, only, ...rule }, { client }) {
    const access = new Access(client.connection)
    await requireOnly(only, `the rule of ${username} for ${rule.resource}`, async () =>
      (await access.acl(username)).policies.some(({ entries }) =>
        entries.some(({ resource }) => resource === rule.resource),
      ),
    )
    await access.setAcl(username, [rule])
    return {}
  },

  async deleteAclRule({ username, resource }, { client }) {
    await new Access(client.connection).deleteAcl(username, resource)
    return {}
  },
} satisfies Partial<Handlers>
