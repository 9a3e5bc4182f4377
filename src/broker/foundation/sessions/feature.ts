/** The heartbeats of clients, and the notifications that follow from them. */
import { defineFeature } from '../api/feature.ts'
import { ClientSessions, type ClientSessionsDeps } from './client-sessions.ts'
import { sessionHandlers } from './handlers.ts'
import { sessionOperations } from './operations.ts'

export const sessionFeature = defineFeature({
  directory: 'foundation/sessions',
  operations: sessionOperations,
  services: (deps: ClientSessionsDeps) => ({ sessions: deps.listen(new ClientSessions(deps)) }),
  handlers: sessionHandlers,
})
