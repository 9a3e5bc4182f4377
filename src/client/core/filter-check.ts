/**
 * Validates SQL filters with the broker (CHECK_CLIENT_CONFIG; RocketMQ MQClientInstance.checkClientInBroker). Otherwise
 * an invalid filter would silently match nothing.
 */
import { errorCode } from '../../lib/errors.ts'
import { CheckClientRequestBody } from '../../remoting/bodies/client.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { succeeded } from './broker-client.ts'
import type { ClientCore } from './client-core.ts'
import type { SubscriptionData } from './subscription.ts'

/**
 * Skips topics without a known route or a reachable leader.
 * @throws `CLIENT_REJECTED` with the broker's remark.
 */
export async function checkFilters(
  core: ClientCore,
  group: string,
  subscriptions: readonly SubscriptionData[],
): Promise<void> {
  for (const subscription of subscriptions) {
    const [brokerName] = core.routes.get(subscription.topic)?.brokers.keys() ?? []
    const address = core.routes.leader(brokerName ?? '')
    if (subscription.expressionType === 'TAG' || address === undefined) continue
    const body = CheckClientRequestBody.encode({
      clientId: core.clientId,
      group,
      namespace: undefined,
      subscriptionData: subscription,
    })
    try {
      succeeded(await core.invoke(address, { code: RequestCode.CHECK_CLIENT_CONFIG, body }))
    } catch (error) {
      if (errorCode(error) === 'CLIENT_REJECTED') throw error
    }
  }
}
