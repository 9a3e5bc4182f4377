import type { RetentionService } from '../foundation/maintenance/retention-service.ts'
import type { ConsumeServices } from './consume/services.ts'
import type { Deduplicator } from './deduplication/deduplicator.ts'
import type { MessageHomes } from './outbox/homes.ts'
import type { Outbox } from './outbox/outbox.ts'
import type { PoppedBatches } from './pop/popped-batches.ts'
import type { WriteGuards } from './produce/write-guards.ts'
import type { DelayLevels } from './schedule/delay-levels.ts'
import type { DelayOffsets } from './schedule/delay-offsets.ts'
import type { ScheduleServices } from './schedule/schedule-services.ts'
import type { TimerSchedule } from './schedule/timer-schedule.ts'
import type { PendingHalfMessages } from './transaction/pending-half-messages.ts'

/**
 * What management and most extensions are built on. The write path is not part of it, because it is built later than
 * many extensions.
 */
export interface Messaging extends ConsumeServices {
  // Tables.
  readonly poppedBatches: PoppedBatches
  readonly halfMessages: PendingHalfMessages
  readonly delayOffsets: DelayOffsets

  // Extension points.
  readonly writeGuards: WriteGuards

  // Services.
  readonly messageHomes: MessageHomes
  readonly outbox: Outbox
  readonly schedule: ScheduleServices
  readonly delayLevels: DelayLevels
  readonly timers: TimerSchedule
  readonly deduplicator: Deduplicator
  readonly retention: RetentionService
}
