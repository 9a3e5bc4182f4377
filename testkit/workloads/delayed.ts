/**
 * Sends messages with a delay level, a delay or a delivery time. Checks that none is delivered early. Across a clock
 * jump, that is judged only by the clock of the leader that delivered the message.
 */
import { PropertyName } from '../../src/message/properties.ts'
import { DueTimeChecker } from '../checkers/due-times.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf } from './bodies.ts'
import type { Workload } from './workload.ts'

const topic = 'delayed'

/** The first of the default delay levels. */
export const FIRST_LEVEL = { delayLevel: 1, delayMs: 1_000 } as const

export const delayed: Workload = {
  topics: [topic],
  idPrefix: 'd',
  senders: 2,
  async start(run) {
    const { driver } = run
    const dueTimes = new DueTimeChecker()
    const producer = await run.producer('schedulers')
    await run.consume({ topic, group: 'sleepers' }, (id, message) => {
      run.finish(id)
      const timeOf = (name: string): number => Number(message.property(name) ?? 0)
      const earlyMs = timeOf(PropertyName.TIMER_OUT_MS) - timeOf(PropertyName.TIMER_DEQUEUE_MS)
      driver.guard(() => {
        if (earlyMs > 0) {
          throw new Violation('early', `${id} was delivered ${earlyMs} ms early according to the leader's clock`)
        }
        dueTimes.checkDelivery(id, run.judgedNowMs(id))
      })
    })
    return {
      send(id) {
        const message = { topic, body: bodyOf(id) }
        const kind = driver.random.integer(0, 2)
        const delayMs = kind === 0 ? FIRST_LEVEL.delayMs : driver.random.integer(200, 2_500)
        const dueMs = driver.nowMs() + delayMs
        dueTimes.schedule(id, dueMs)
        if (kind === 0) return producer.send({ ...message, delayLevel: FIRST_LEVEL.delayLevel })
        return producer.send(kind === 1 ? { ...message, delayMs } : { ...message, deliverAt: new Date(dueMs) })
      },
    }
  },
}
