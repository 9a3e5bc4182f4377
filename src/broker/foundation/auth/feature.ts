/** Users, their ACLs, and the authorization of every operation. */
import { callAsync } from '../api/broker-api.ts'
import { defineFeature } from '../api/feature.ts'
import { AccessLease, type AccessLeaseDeps } from './access-lease.ts'
import { Acls } from './acls.ts'
import { Authorizer, type AuthorizerDeps } from './authorizer.ts'
import { type AccessAdminDeps, aclHandlers, userHandlers } from './handlers.ts'
import { authOperations } from './operations.ts'
import { StoredCredentials, type StoredCredentialsDeps } from './stored-credentials.ts'
import { Users } from './users.ts'

export const authFeature = defineFeature({
  directory: 'foundation/auth',
  operations: authOperations,
  tables() {
    const users: Users = new Users((username) => acls.forget(username))
    const acls = new Acls((username) => users.has(username))
    return { users, acls }
  },
  services(deps: Omit<AuthorizerDeps, 'accessLease'> & AccessLeaseDeps & Omit<StoredCredentialsDeps, 'authorizer'>) {
    const authorizer = new Authorizer({ ...deps, accessLease: new AccessLease(deps) })
    return { authorizer, storedCredentials: new StoredCredentials({ ...deps, authorizer }) }
  },
  handlers: (deps: AccessAdminDeps) => ({ ...userHandlers(deps), ...aclHandlers(deps) }),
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
