/** Clients come and go: 34, 35, 46 (RocketMQ ClientManageProcessor). */
import { CheckClientRequestBody } from '../../../remoting/bodies/client.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import { EmptyHeader } from '../../../remoting/header.ts'
import { UnregisterClientRequestHeader } from '../../../remoting/headers/client.ts'
import { type Call, type Reply, type Route, route } from '../../../remoting/route.ts'
import type { ClientSessions } from '../../../broker/sessions/client-sessions.ts'
import { HeartbeatCache } from '../../../broker/sessions/heartbeat-cache.ts'
import { checkExpressionType, compileFilter, isTagExpression } from '../../../broker/sessions/subscription.ts'

export interface HeartbeatDeps {
  readonly sessions: Pick<ClientSessions, 'heartbeat' | 'unregister'>
  readonly options: { readonly enablePropertyFilter: boolean }
}

export function heartbeat({ sessions, options }: HeartbeatDeps): Route<unknown>[] {
  const repeated = new HeartbeatCache()
  return [
    route({ code: RequestCode.HEART_BEAT, request: EmptyHeader, handle: beat }),
    route({ code: RequestCode.UNREGISTER_CLIENT, request: UnregisterClientRequestHeader, handle: unregister }),
    route({ code: RequestCode.CHECK_CLIENT_CONFIG, request: EmptyHeader, handle: check }),
  ]

  async function beat(_header: unknown, call: Call): Promise<Reply> {
    const news = await sessions.heartbeat(call.connection, repeated.read(call))
    const header = {
      // The short form of heartbeats, which leaves out subscriptions that a broker knows, is not for a group of nodes whose
      // leader changes: clients that hear this keep sending whole ones.
      IS_SUPPORT_HEART_BEAT_V2: 'false',
      IS_SUB_CHANGE: 'true',
      // Fields of ours: a consumer that knows this digest need not ask for the list (38), and one that is told of topics warns.
      groupMembers: listed(news?.members),
      subscribedApart: listed(news?.subscribedApart),
    }
    return { code: ResponseCode.SUCCESS, header }
  }

  function unregister(header: UnregisterClientRequestHeader, call: Call): Reply {
    const { clientID, producerGroup, consumerGroup } = header
    sessions.unregister(call.connection, { clientId: clientID, producerGroup, consumerGroup })
    return { code: ResponseCode.SUCCESS }
  }
  /** 46: a consumer asks before it starts whether its filter will do. */
  function check(_header: unknown, call: Call): Reply {
    const { expressionType, subString } = CheckClientRequestBody.decode(call.body).subscriptionData
    if (!isTagExpression(expressionType)) {
      checkExpressionType(expressionType, options)
      compileFilter(expressionType, subString)
    }
    return { code: ResponseCode.SUCCESS }
  }
}

/** Undefined, and so no field, where there is nothing to say. */
function listed(names: readonly string[] = []): string | undefined {
  return names.length === 0 ? undefined : names.join(' ')
}
