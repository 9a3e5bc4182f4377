/** Routes and topics, with requests that RocketMQ and RaftMQ both serve. */
import * as z from 'zod/mini'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { sendRaw } from '../../testkit/raw-request.ts'
import { eventually } from '../children.ts'

export const MASTER_ID = '0'
const WAIT = { withinMs: 30_000, everyMs: 100 }
const Route = z.object({ brokerDatas: z.array(z.object({ brokerAddrs: z.record(z.string(), z.string()) })) })

/** The addresses of the first broker group of a topic, by broker id. Empty while the name server does not know it. */
export async function brokersOf(namesrv: string, topic = 'TBW102'): Promise<ReadonlyMap<string, string>> {
  const request = { topic, acceptStandardJsonOnly: 'true' }
  const response = await sendRaw(namesrv, RequestCode.GET_ROUTEINFO_BY_TOPIC, request).catch(() => undefined)
  if (response?.code !== ResponseCode.SUCCESS) return new Map()
  const [first] = Route.parse(JSON.parse(response.body.toString())).brokerDatas
  return new Map(Object.entries(first?.brokerAddrs ?? {}))
}

/** Creates a topic of four queues and a consumer group of the same name, and waits for the topic's route. */
export async function createTopic(namesrv: string, topic: string): Promise<void> {
  const queues = { readQueueNums: 4, writeQueueNums: 4, perm: 6, topicFilterType: 'SINGLE_TAG', order: false }
  const header = { topic, defaultTopic: 'TBW102', attributes: '+message.type=NORMAL', ...queues }
  const group = JSON.stringify({ groupName: topic })
  const isCreated = async (): Promise<boolean> => {
    const master = (await brokersOf(namesrv)).get(MASTER_ID)
    if (master === undefined) return false
    const responses = [
      await sendRaw(master, RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, {}, group),
      await sendRaw(master, RequestCode.UPDATE_AND_CREATE_TOPIC, header),
    ]
    return responses.every(({ code }) => code === ResponseCode.SUCCESS)
  }
  const hasRoute = async (): Promise<boolean> => (await brokersOf(namesrv, topic)).has(MASTER_ID)
  if (!(await eventually(isCreated, WAIT)) || !(await eventually(hasRoute, WAIT))) {
    throw new Error(`topic ${topic} was not created within ${WAIT.withinMs / 1_000} s`)
  }
}
