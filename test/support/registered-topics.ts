/** A leader's registration of a table of topics with a real name server, without a broker. */
import { createTopics, topicConfig } from '../../src/broker/foundation/metadata/topics.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { TopicRouteData } from '../../src/remoting/bodies/route.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { NamesrvRegistration } from '../../src/server/namesrv-registration.ts'
import { until } from './until.ts'

/** The longest that a retry topic may have. */
export const longName = (number: number): string => `%RETRY%${number}-`.padEnd(255, 'x')

const attributes = {
  'queue.type': 'SimpleCQ',
  'cleanup.policy': 'DELETE',
  'message.type': 'TRANSACTION',
  'reserve.time': '9'.repeat(19),
}

export class RegisteredTopics {
  /** The body sizes of the REGISTER_BROKER requests so far. */
  readonly requestBytes: number[] = []
  readonly #namesrv: string
  readonly #client = new RemotingClient({ clock: systemClock, log: silentLog })
  readonly #topics = createTopics({ deleted: () => {} })
  readonly #leadership = { isReady: true, term: 1 }
  readonly #registration: NamesrvRegistration

  constructor(namesrv: string) {
    this.#namesrv = namesrv
    this.#registration = new NamesrvRegistration({
      client: {
        invoke: (address, request, timeoutMs) => {
          if (request.code === RequestCode.REGISTER_BROKER) this.requestBytes.push(request.body?.length ?? 0)
          return this.#client.invoke(address, request, timeoutMs)
        },
        disconnect: () => {},
      },
      clock: systemClock,
      log: silentLog,
      self: {
        clusterName: 'c',
        brokerName: 'b',
        address: '127.0.0.1:1',
        haAddress: '',
        followerId: 1,
        isSlave: false,
        permission: 6,
      },
      namesrvs: () => [namesrv],
      leadership: this.#leadership,
      isComplete: () => true,
      controlsAccess: false,
      logId: () => 'log',
      topics: this.#topics,
      changed: () => {},
      onLeaderRegistered: () => {},
      options: { periodMs: 3_600_000, timeoutMs: 60_000, retryMs: 500 },
    })
  }

  /** Creates or updates the topics `[from, to)`. */
  set(from: number, to: number, readQueueNums: number): void {
    const names = Array.from({ length: to - from }, (_, at) => longName(from + at))
    const rows = names.map((name) => topicConfig(name, { readQueueNums }))
    const changes = Object.fromEntries(Object.entries(attributes).map(([name, value]) => [`+${name}`, value]))
    this.#topics.apply('update', [rows, rows.map(() => changes)], { timestampMs: 1 })
    this.#registration.topicChanged(names)
  }

  /** Resolves when the name server has confirmed the next term. */
  async elect(): Promise<void> {
    this.#leadership.term++
    this.#registration.roleChanged()
    await until('the registration', () => this.#registration.isConfirmed, 240_000)
  }

  /** The topic's number of read queues at the name server. */
  async queuesOf(number: number): Promise<number | undefined> {
    const request = { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, header: { topic: longName(number) } }
    const { code, body } = await this.#client.invoke(this.#namesrv, request, 60_000)
    return code === ResponseCode.SUCCESS ? TopicRouteData.decode(body).queueDatas[0]?.readQueueNums : undefined
  }

  close(): void {
    this.#registration.abandon()
    this.#client.close()
  }
}
