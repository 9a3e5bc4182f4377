/** The write path, and the operations that store messages through it. */
import { defineFeature } from '../../foundation/api/feature.ts'
import { Admission } from '../../foundation/replication/admission.ts'
import type { RetentionService } from '../../foundation/maintenance/retention-service.ts'
import { produceOperations } from './operations.ts'
import { type RecallDeps, recallHandlers } from './recall.ts'
import { replyHandlers } from './reply.ts'
import { type SendBackDeps, sendBackHandlers } from './send-back.ts'
import { sendManyHandlers } from './send-many.ts'
import { sendHandlers } from './send.ts'
import { WritePath, type WritePathDeps } from './write-path.ts'
import { WriteGuards } from './write-guards.ts'

export interface ProduceDeps extends Omit<WritePathDeps, 'admission' | 'appliedIndex'> {
  readonly retention: RetentionService
}

export const produceFeature = defineFeature({
  directory: 'messaging/produce',
  operations: produceOperations,
  extensionPoints: () => ({ writeGuards: new WriteGuards() }),
  services(deps: ProduceDeps) {
    const { options, retention, machine } = deps
    const isClosed = (): boolean => retention.rejectsSends
    const admission = new Admission({ max: options.maxWaitingSends, label: 'sends', isClosed })
    return { admission, writePath: new WritePath({ ...deps, admission, appliedIndex: () => machine.appliedIndex }) }
  },
  handlers: (deps: RecallDeps & SendBackDeps) => ({
    ...sendHandlers(deps),
    ...sendManyHandlers(deps),
    ...replyHandlers(deps),
    ...recallHandlers(deps),
    ...sendBackHandlers(deps),
  }),
})
