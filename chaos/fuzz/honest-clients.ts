/**
 * Well-behaved clients that run during the attack: a steady producer, and a check that every acknowledged message can
 * be consumed.
 */
import { Admin, Producer, PushConsumer } from '../../src/client/index.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { silentLog } from '../../src/lib/log.ts'
import type { Credentials } from '../../src/net/signing-key.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { SendMessageRequestHeader } from '../../src/remoting/headers/send.ts'
import { requestSigner } from '../../src/remoting/signature.ts'
import { FUZZ_NAME } from './requests.ts'
import { admin } from './target.ts'

/** The name of their topic and their groups. */
export const HONEST_NAME = 'checked'
/** Begins the body of each of their messages. */
export const HONEST_MARK = 'an honest message'
const TOPIC = HONEST_NAME
/** Long enough that only a hang exceeds it. */
const TIMEOUT_MS = 90_000

export class HonestClients {
  readonly #options
  readonly #producer: Producer
  readonly #acknowledged = new Set<string>()
  #sending: Promise<void> = Promise.resolve()
  #isStopped = false
  failedSends = 0

  constructor(namesrv: string, credentials: Credentials = admin) {
    this.#options = { namesrv, log: silentLog, ...credentials }
    this.#producer = new Producer({ ...this.#options, group: TOPIC })
  }

  get acknowledged(): number {
    return this.#acknowledged.size
  }

  async start(): Promise<void> {
    const tools = new Admin({ ...this.#options, ...admin })
    try {
      for (const topic of [TOPIC, FUZZ_NAME, 'large']) await retrying(() => tools.createTopic({ topic, queues: 4 }))
    } finally {
      tools.close()
    }
    await this.#producer.start()
    this.#sending = this.#send()
    await this.progress()
  }

  /** Resolves when another message has been acknowledged. */
  async progress(): Promise<void> {
    const before = this.acknowledged
    await until(
      () => this.acknowledged > before,
      () => 'no send is acknowledged',
    )
  }

  /**
   * A new connection whose first request is a signed send of 4 MB. Resolves with the number of attempts that it took.
   */
  async sendLarge(address: string): Promise<number> {
    const header = SendMessageRequestHeader.encode({
      producerGroup: TOPIC,
      topic: 'large',
      defaultTopic: 'TBW102',
      defaultTopicQueueNums: 4,
      queueId: 0,
      sysFlag: 0,
      bornTimestamp: 0,
      flag: 0,
    })
    const request = requestSigner(this.#options)({
      code: RequestCode.SEND_MESSAGE,
      header,
      body: Buffer.alloc(4_000_000),
    })
    let attempts = 0
    await retrying(async () => {
      attempts++
      const client = new RemotingClient({ clock: systemClock, log: silentLog })
      try {
        const { code, remark } = await client.invoke(address, request, TIMEOUT_MS)
        if (code !== ResponseCode.SUCCESS) throw new Error(`a 4 MB send failed with code ${code}: ${remark}`)
      } finally {
        client.close()
      }
    })
    return attempts
  }

  /** Stops sending. Rejects unless a new consumer receives every acknowledged message, and no other. */
  async verify(): Promise<string> {
    await this.close()
    return this.consumeAll(TOPIC)
  }

  /**
   * Rejects unless `group`, which must be new, receives every message that has been acknowledged so far, and no other.
   */
  async consumeAll(group: string): Promise<string> {
    const missing = new Set(this.#acknowledged)
    const expected = missing.size
    let foreign = 0
    const consumer = new PushConsumer({ ...this.#options, group, from: 'first' }).subscribe(TOPIC)
    try {
      await consumer.run(({ body }) => {
        if (body.toString().startsWith(HONEST_MARK)) missing.delete(body.toString())
        else foreign++
      })
      await until(
        () => missing.size === 0,
        () => `${missing.size} acknowledged messages are lost`,
      )
    } finally {
      await consumer.close()
    }
    if (foreign > 0) throw new Error(`${foreign} messages in ${TOPIC} are from another sender`)
    return `all ${expected} acknowledged messages consumed`
  }

  async close(): Promise<void> {
    this.#isStopped = true
    await this.#sending
    await this.#producer.close()
  }

  async #send(): Promise<void> {
    for (let count = 0; !this.#isStopped; count++) {
      const body = `${HONEST_MARK} ${count}`
      await this.#producer.send({ topic: TOPIC, body }).then(
        () => this.#acknowledged.add(body),
        () => this.failedSends++,
      )
      await sleep(systemClock, 5)
    }
  }
}

async function until(isDone: () => boolean, failure: () => string): Promise<void> {
  await retrying(() => (isDone() ? Promise.resolve() : Promise.reject(new Error(failure()))))
}

export async function retrying(attempt: () => Promise<unknown>): Promise<void> {
  const endMs = systemClock.monotonicMs() + TIMEOUT_MS
  for (;;) {
    try {
      return void (await attempt())
    } catch (error) {
      if (systemClock.monotonicMs() > endMs) {
        throw new Error(`after ${TIMEOUT_MS} ms: ${errorMessage(error)}`, { cause: error })
      }
      await sleep(systemClock, 100)
    }
  }
}
