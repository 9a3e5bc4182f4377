/** A name server that merges the routes of several fake clusters. */
import { present } from '../../src/lib/assert.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { ClusterInfo, TopicRouteData } from '../../src/remoting/bodies/route.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import type { RemotingCommand } from '../../src/remoting/command.ts'
import { Router } from '../../src/remoting/route.ts'
import type { Call, Reply } from '../../src/remoting/route.ts'
import { RemotingServer } from '../../src/remoting/server.ts'
import { FakeCluster } from './fake-broker.ts'
import { opened } from './open.ts'

export interface SharedNamesrv {
  readonly namesrv: string
  /** The registered groups. Removing one from this array removes its routes. */
  readonly groups: FakeCluster[]
}

/** Starts `count` single-node groups named `broker-a`, `broker-b`, and so on. */
export async function sharedNamesrv(count: number): Promise<SharedNamesrv> {
  const groups: FakeCluster[] = []
  for (const letter of 'abcdefgh'.slice(0, count)) {
    groups.push(opened(await FakeCluster.start({ brokerName: `broker-${letter}` })))
  }
  const client = opened(new RemotingClient({ clock: systemClock, log: silentLog }))
  const handle = async ({ code, fields }: Call): Promise<Reply> => {
    const request = { code, header: fields.toRecord() }
    const responses = await Promise.all(groups.map(({ namesrv }) => client.invoke(namesrv, request, 1_000)))
    const found = responses.filter((response) => response.code === ResponseCode.SUCCESS)
    if (found.length === 0) return { code: ResponseCode.TOPIC_NOT_EXIST, remark: 'no group has this topic' }
    return code === RequestCode.GET_BROKER_CLUSTER_INFO ? clusterInfo(found) : routeOf(found)
  }
  const router = new Router({
    routes: [],
    log: silentLog,
    intercept: (call) => {
      // A lookup may still be in flight when the test closes the client.
      void handle(call)
        .catch((error: unknown): Reply => ({ code: ResponseCode.SYSTEM_ERROR, remark: String(error) }))
        .then((reply) => call.respond(reply))
      return true
    },
  })
  const server = new RemotingServer({ host: '127.0.0.1', port: 0, router, clock: systemClock, log: silentLog })
  await server.listen()
  opened({ close: () => server.close(0) })
  return { namesrv: `127.0.0.1:${server.port}`, groups }
}

function routeOf(responses: readonly RemotingCommand[]): Reply {
  const routes = responses.map(({ body }) => TopicRouteData.decode(body))
  const body = TopicRouteData.encode({
    ...present(routes[0], 'a route'),
    queueDatas: routes.flatMap(({ queueDatas }) => queueDatas),
    brokerDatas: routes.flatMap(({ brokerDatas }) => brokerDatas),
  })
  return { code: ResponseCode.SUCCESS, body }
}

function clusterInfo(responses: readonly RemotingCommand[]): Reply {
  const brokerAddrTable = new Map(responses.flatMap(({ body }) => [...ClusterInfo.decode(body).brokerAddrTable]))
  return { code: ResponseCode.SUCCESS, body: ClusterInfo.encode({ brokerAddrTable, clusterAddrTable: new Map() }) }
}
