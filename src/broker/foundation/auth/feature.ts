/** Users, their ACLs, and the authorization of every operation. */
import { callAsync } from '../api/broker-api.ts'
import { defineFeature } from '../api/feature.ts'
import { Acls } from './acls.ts'
import { Authorizer, type AuthorizerDeps } from './authorizer.ts'
import { accessAdminHandlers } from './handlers.ts'
import { authOperations } from './operations.ts'
import { Users } from './users.ts'

export const authFeature = defineFeature({
  directory: 'foundation/auth',
  operations: authOperations,
  tables() {
    const users: Users = new Users((username) => acls.forget(username))
    const acls = new Acls((username) => users.has(username))
    return { users, acls }
  },
  services: (deps: AuthorizerDeps) => ({ authorizer: new Authorizer(deps) }),
  handlers: accessAdminHandlers,
  budgets: {
    users: {
      size: 1 / 4,
      remedy: 'delete unused users',
      deleteRow: (username, { broker }, context) => callAsync(broker, authOperations.deleteUser, context, { username }),
    },
    acls: {
      size: 1 / 2,
      remedy: 'delete unused policies',
      deleteRow: (username, { broker }, context) =>
        callAsync(broker, authOperations.deleteAcl, context, { subject: `User:${username}` }),
    },
  },
})
