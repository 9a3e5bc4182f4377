import type { Foundation } from '../../foundation/foundation.ts'
import type { CorruptMessages } from '../../foundation/maintenance/corrupt-messages.ts'
import type { LongPolls } from './long-polls.ts'

/** `Foundation`, and the services that every reader of queues uses. */
export interface DeliveryServices extends Foundation {
  readonly polls: LongPolls
  readonly corruptMessages: CorruptMessages
}
