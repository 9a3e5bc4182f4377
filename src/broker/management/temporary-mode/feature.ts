/** Durability modes that end by themselves, for measuring a running group. Their state is in the table of the mode. */
import { defineFeature } from '../../foundation/api/feature.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { ModeKeeper } from './keeper.ts'
import { temporaryModeOperations } from './operations.ts'

export const temporaryModeFeature = defineFeature({
  directory: 'management/temporary-mode',
  operations: temporaryModeOperations,
  services: (deps: Messaging) => ({ modeKeeper: deps.listen(new ModeKeeper(deps)) }),
  handlers: ({ modeKeeper }) => ({
    checkTemporaryMode: (request) => modeKeeper.check(request),
    beginTemporaryMode: (request) => modeKeeper.begin(request),
    renewTemporaryMode: ({ id }) => modeKeeper.renew(id),
    endTemporaryMode: ({ id }) => modeKeeper.end(id),
  }),
})
