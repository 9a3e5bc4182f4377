/** Looks up a topic's queues on the name servers for `TopicQueues`. */
import type { Request } from '../../remoting/connection.ts'
import type { TopicQueuesDeps } from '../../broker/consume/topic-queues.ts'
import { TopicRouteData } from '../../remoting/bodies/route.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import type { RemotingCommand } from '../../remoting/command.ts'

export interface RouteLookupDeps {
  readonly client: { invoke(address: string, request: Request, timeoutMs: number): Promise<RemotingCommand> }
  readonly namesrvs: () => readonly string[]
}

const TIMEOUT_MS = 1_000

export function routeLookup({ client, namesrvs }: RouteLookupDeps): TopicQueuesDeps['lookUpRoute'] {
  return async (topic) => {
    const request = { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, header: { topic, acceptStandardJsonOnly: true } }
    for (const namesrv of namesrvs()) {
      const response = await client.invoke(namesrv, request, TIMEOUT_MS).catch(() => undefined)
      if (response?.code === ResponseCode.TOPIC_NOT_EXIST) return []
      if (response?.code === ResponseCode.SUCCESS) return TopicRouteData.decode(response.body).queueDatas
    }
    return undefined
  }
}
