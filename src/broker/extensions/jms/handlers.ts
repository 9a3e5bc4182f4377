/** The operations on JMS destinations, and which of their requests need the group that holds the JMS state. */
import { isTemporaryTopic } from '../../../message/topic-name.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import type { JmsHandlers } from './operations.ts'
import type { DestinationHandlersDeps } from './checks.ts'
import { commitHandler } from './commit-handler.ts'
import { connectionHandlers } from './connection-handlers.ts'
import { deliveryHandlers, subscriptionHandlers } from './consumer-handlers.ts'

const isForHolder = ({ atHolder }: { readonly atHolder?: boolean | undefined }): boolean => atHolder === true
const isTemporary = ({ topic }: { readonly topic: string }): boolean => isTemporaryTopic(topic)

export function destinationHandlers(deps: DestinationHandlersDeps) {
  const { placements } = deps
  const handlers = {
    ...connectionHandlers(deps),
    ...subscriptionHandlers(deps),
    ...deliveryHandlers(deps),
    ...commitHandler(deps),
  }

  return {
    ...handlers,
    openDestination: placed('changing', handlers.openDestination, (one) => isForHolder(one) || isTemporary(one)),
    openLease: placed('changing', handlers.openLease, isForHolder),
    renewLease: placed('reading', handlers.renewLease, isForHolder),
    closeLease: placed('changing', handlers.closeLease, isForHolder),
    createTemporary: placed('changing', handlers.createTemporary, () => true),
    deleteTemporary: placed('changing', handlers.deleteTemporary, () => true),
    openConsumer: placed('changing', handlers.openConsumer, ({ definition }) => isTemporary(definition)),
    closeConsumer: placed('changing', handlers.closeConsumer, isForHolder),
    takeDeliveries: placed('changing', handlers.takeDeliveries, isTemporary),
    settleDeliveries: placed('changing', handlers.settleDeliveries, ({ settlements }) => settlements.some(isTemporary)),
    browseQueue: placed('reading', handlers.browseQueue, isTemporary),
    commitTransaction: placed(
      'changing',
      handlers.commitTransaction,
      (request) =>
        isForHolder(request) ||
        request.settlements.some(isTemporary) ||
        request.sends.some((send) => isTemporary(send) && placements.homeOf(send.topic) === undefined),
    ),
  } satisfies Partial<JmsHandlers>

  /**
   * Wraps a handler so that the requests for which `needsState` holds, those about client ids and temporary
   * destinations, are served only by the group that holds the JMS state.
   */
  function placed<Request, Result>(
    access: 'reading' | 'changing',
    handler: (request: Request, context: RequestContext) => Promise<Result>,
    needsState: (request: NoInfer<Request>) => boolean,
  ): typeof handler {
    return (request, context) =>
      needsState(request) ? placements[access]('jms', () => handler(request, context)) : handler(request, context)
  }
}
