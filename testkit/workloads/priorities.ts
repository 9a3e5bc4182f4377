/**
 * Lets a backlog of random priorities build up, which several consumers then pop at once. Checks that no pop passes
 * over a message of a higher priority, and that redeliveries come last.
 */
import { Violation } from '../checkers/violation.ts'
import { bodyOf } from './bodies.ts'
import { PopClient } from './pop-client.ts'
import type { Workload } from './workload.ts'

const topic = 'urgent'
const PRIORITIES = 3
const CONSUMERS = 3
const INVISIBLE_MS = 1_500
const BACKLOG_MS = 1_500
const REDELIVERY = -1

export const priorities: Workload = {
  topics: [topic],
  queues: PRIORITIES,
  topicSettings: { messageType: 'PRIORITY' },
  idPrefix: 'pr',
  senders: 5,
  stallMs: 2 * INVISIBLE_MS + BACKLOG_MS,
  async start(run) {
    const { driver } = run
    const order = new PriorityChecker()
    const client = new PopClient(driver, { group: 'triage', topic, isOrdered: false, invisibleMs: INVISIBLE_MS })
    const state = { isClosed: false }

    /** Resolves with the number of messages. */
    async function pop(): Promise<number> {
      const deliver = order.beginPop()
      const popped = (await client.pop()) ?? []
      const acknowledgements = popped.map(async (one) => {
        const id = run.idOf(one.message.body)
        if (id === undefined) return
        const { priority, reconsumeTimes } = one.message
        driver.note(`${id} of priority ${priority} is popped after ${reconsumeTimes} retries`)
        // A message whose pop was undone is delivered again, as if for the first time.
        run.guardUnlessUndone(run.sinceSend(id), () => deliver(id, reconsumeTimes > 0))
        if (!run.isStopped && driver.random.next() < 0.05) return
        run.finish(id)
        await client.acknowledge(one)
      })
      await Promise.all(acknowledgements)
      return popped.length
    }

    async function consume(): Promise<void> {
      while (!state.isClosed) {
        const counts = await Promise.all(Array.from({ length: CONSUMERS }, pop))
        if (counts.every((count) => count < 3)) {
          await driver.sleep(run.isStopped ? 100 : driver.random.next() * BACKLOG_MS)
        }
      }
    }

    const consuming = consume()
    run.own({
      close() {
        state.isClosed = true
        return consuming
      },
    })
    const producer = await run.producer('urgent_producers')
    return {
      async send(id) {
        const priority = driver.random.integer(0, PRIORITIES - 1)
        const acknowledged = order.beginSend(id, priority)
        const result = await producer.send({ topic, priority, body: bodyOf(id) })
        acknowledged()
        return result
      },
    }
  },
}

/**
 * A message that a pop lacks may have been taken by one whose response is late or lost. It was certainly passed over
 * only if its first delivery comes later in that response, or from a pop that began afterwards. Times count events.
 */
class PriorityChecker {
  readonly #sends = new Map<string, { readonly priority: number; acknowledgedAt: number }>()
  readonly #deliveries: { id: string; priority: number; at: number; requestedAt: number; visibleAt: number }[] = []
  #now = 0
  /**
   * A send can be acknowledged before it is visible. Those before this time are visible, because a later pop has been
   * applied.
   */
  #visibleAt = 0

  /** Returns the function that records its acknowledgement. */
  beginSend(id: string, priority: number): () => void {
    const send = { priority, acknowledgedAt: Infinity }
    this.#sends.set(id, send)
    return () => {
      send.acknowledgedAt = ++this.#now
    }
  }

  /** Returns the function that checks each message of its response. */
  beginPop(): (id: string, isRedelivery: boolean) => void {
    const requestedAt = ++this.#now
    const visibleAt = this.#visibleAt
    return (id, isRedelivery) => {
      const send = this.#sends.get(id)
      if (send === undefined) throw new Violation('content', `${id} is delivered but was never sent`)
      const priority = isRedelivery ? REDELIVERY : send.priority
      const earlier = this.#deliveries.find(
        (one) =>
          one.priority < priority &&
          send.acknowledgedAt < one.visibleAt &&
          (one.at < requestedAt || one.requestedAt === requestedAt),
      )
      this.#deliveries.push({ id, priority, at: ++this.#now, requestedAt, visibleAt })
      this.#visibleAt = Math.max(this.#visibleAt, requestedAt)
      if (earlier !== undefined) {
        throw new Violation(
          'priority',
          `${earlier.id} of priority ${earlier.priority} has overtaken ${id} of priority ${priority}`,
        )
      }
    }
  }
}
