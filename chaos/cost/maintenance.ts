/** What administrators and the broker do with stored messages. Each action waits until the work is done. */
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import type { Request } from '../../src/remoting/route.ts'
import { admin } from '../fuzz/target.ts'
import { type Action, action, type Client, OK } from './client.ts'
import { callRequest } from './remoting.ts'
import { SEGMENT_BYTES } from './target.ts'

const POLL_MS = 50
const POLLS_MAX = 100
const PADDING_BYTES = 4_000_000

const maintenance = (name: string, weight: number, run: (client: Client) => Promise<string>): Action =>
  action(
    name,
    { role: 'maintain', weight },
    (g) => g.object({}),
    (_, client) => ({ bytes: 0, send: () => run(client) }),
  )

/** Repeats an administrator's request until its response matches `done`. */
async function poll(
  { target }: Client,
  request: () => Request,
  done: (body: string) => boolean,
  address?: string,
): Promise<string> {
  for (let polls = 1; ; polls++) {
    const { code, remark, body } = await target.asAdmin(request(), address)
    if (code !== ResponseCode.SUCCESS) return `${code} ${remark}`
    if (done(body.toString())) return OK
    if (polls === POLLS_MAX) return `unfinished: ${body.toString().slice(0, 1_000)}`
    await sleep(systemClock, POLL_MS)
  }
}

const isCopied = (body: string): boolean => /"lagMessages":0,"topicCount":1|"problemCount":[1-9]/.test(body)

export const maintenanceActions: readonly Action[] = [
  // The first delay level, and the shortest timers and invisibilities, end after a second.
  maintenance('wait', 4, () => sleep(systemClock, 1_200).then(() => OK)),
  maintenance('compact', 3, (client) => {
    const request = callRequest('compactTopic', { topic: client.topic, untilMs: Date.now() })
    return poll(
      client,
      () => request,
      (body) => body.includes('"pendingQueues":0'),
    )
  }),
  // Later steps read from the object store.
  maintenance('upload', 1, async (client) => {
    const { target, topic } = client
    const configure = (hours: number): Promise<unknown> =>
      target.asAdmin({ code: RequestCode.UPDATE_BROKER_CONFIG, body: Buffer.from(`fileReservedTime=${hours}`) })
    const header = {
      topic: 'padding',
      defaultTopic: 'TBW102',
      defaultTopicQueueNums: 1,
      queueId: 0,
      sysFlag: 0,
      bornTimestamp: 0,
      flag: 0,
    }
    for (let bytes = 0; bytes < SEGMENT_BYTES; bytes += PADDING_BYTES) {
      await target.asAdmin({ code: RequestCode.SEND_MESSAGE, header, body: Buffer.alloc(PADDING_BYTES) })
    }
    await sleep(systemClock, 1_200)
    await configure(0)
    await target.asAdmin({ code: RequestCode.DELETE_EXPIRED_COMMITLOG })
    const outcome = await poll(
      client,
      () => callRequest('getTopicStorage', { topics: [topic] }),
      () => true,
    )
    await configure(72)
    return outcome
  }),
  maintenance('mirror', 1, async (client) => {
    const { target, topic: name } = client
    const address = (await target.standby()).nodes[0]?.address
    const source = { namesrvs: [target.cluster.namesrv], credentials: admin }
    const definition = { name, source, sourceBroker: 'broker-a', otherBrokers: [], topics: [name], adopts: true }
    const created = await poll(
      client,
      () => callRequest('setMirror', definition),
      () => true,
      address,
    )
    if (created !== OK) return created
    const outcome = await poll(client, () => callRequest('listMirrors', {}), isCopied, address)
    await target.asAdmin(callRequest('deleteMirror', { name }), address)
    return outcome
  }),
  maintenance('restart', 2, async ({ target: { cluster } }) => {
    for (const node of cluster.nodes) cluster.kill(node)
    await Promise.all(cluster.nodes.map((node) => cluster.restart(node)))
    await cluster.ready()
    return OK
  }),
]
