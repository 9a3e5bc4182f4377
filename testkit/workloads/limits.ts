/**
 * Sends to topics that nobody consumes: one with a backlog limit, which also gets delayed and transactional messages
 * and is purged repeatedly, one with a size limit that discards, one with a maximum age (`aged-retries.ts`) and one
 * without limits. Checks that:
 * - no leader lets the backlog exceed its limit, and every acknowledged message reaches that topic nevertheless;
 * - the room of a delayed or transactional message is freed once it has ended;
 * - no node shows a message again that an acknowledged purge has removed;
 * - the size limit is eventually met;
 * - every removed message is counted, and exactly once unless both a limit and the log have removed some.
 * An async mode may lose limits and purges, so then nothing is checked.
 */
import { AdminConnection } from '../../src/client/admin/base/connection.ts'
import { pullStored } from '../../src/client/admin/messages/messages.ts'
import { TransactionProducer, type TransactionState } from '../../src/client/index.ts'
import { GAP_STEP } from '../../src/domain/queue-gaps.ts'
import { mayBeUndone } from '../../src/tools/history/allowed-losses.ts'
import { Violation } from '../checkers/violation.ts'
import { AGED, AgedRetries } from './aged-retries.ts'
import { bodyOf } from './bodies.ts'
import { FIRST_LEVEL } from './delayed.ts'
import type { Stored } from './driver.ts'
import type { Workload } from './workload.ts'

const BOUNDED = 'bounded'
const TRIMMED = 'trimmed'
const UNLIMITED = 'unlimited'
const TOPIC_BY_SENDER = [BOUNDED, BOUNDED, BOUNDED, BOUNDED, BOUNDED, TRIMMED, TRIMMED, AGED, UNLIMITED]
const BACKLOG_MESSAGES = 4
const MAX_BYTES = 1_500
const PURGE_INTERVAL_MS = 400
const SETTLE_ATTEMPTS = 100

export const limits: Workload = {
  // Their messages are not meant to stay, so they are not listed for the common checks.
  topics: [],
  idPrefix: 'lm',
  senders: TOPIC_BY_SENDER.length,
  pauseFactor: 2,
  async start(run) {
    const { driver } = run
    const { admin, exemptions, random, brokerName: broker } = driver
    const settings = {
      [BOUNDED]: { backlogMessages: BACKLOG_MESSAGES },
      [TRIMMED]: { maxBytes: MAX_BYTES },
      [UNLIMITED]: {},
    }
    for (const [topic, chosen] of Object.entries(settings)) {
      await driver.retry(() => admin.createTopic({ topic, broker, queues: topic === TRIMMED ? 2 : 1, limits: chosen }))
    }
    const connection = run.own(new AdminConnection(driver.clientOptions()))
    const producer = await run.producer('limited')
    const outcomes = new Map<string | undefined, TransactionState>()
    const check = ({ body }: { readonly body: Buffer }): TransactionState => outcomes.get(run.idOf(body)) ?? 'unknown'
    const teller = run.own(new TransactionProducer({ ...driver.producerOptions(), group: 'limited_tellers', check }))
    await teller.start()
    const aged = new AgedRetries(run, connection)
    const hasAged = await aged.start()
    const queue = { topic: BOUNDED, brokerName: broker, queueId: 0 }
    let purged = { queueOffset: 0, fromMs: 0, untilMs: 0 }
    /** As of the last check after sending has stopped. */
    let pendingMessages: number | undefined

    function sendBounded(id: string): Promise<Stored> {
      const message = { topic: BOUNDED, body: bodyOf(id) }
      const kind = random.integer(0, 4)
      if (kind === 0) return producer.send({ ...message, delayLevel: FIRST_LEVEL.delayLevel })
      if (kind === 1) return producer.send({ ...message, delayMs: random.integer(200, 1_500) })
      if (kind > 2) return producer.send(message)
      const outcome = random.next() < 0.7 ? 'commit' : 'rollback'
      outcomes.set(id, outcome)
      if (outcome === 'rollback') run.finish(id)
      return teller.send(message, () => (random.next() < 0.5 ? outcome : 'unknown'))
    }

    /** It purges only messages that it has seen. */
    async function checkAndPurge(): Promise<void> {
      const purge = purged
      const floor = purge.queueOffset
      if (run.isStopped) pendingMessages = (await admin.topicStorage(BOUNDED))[0]?.pendingMessages
      const { minOffset, messages } = (await admin.topicStats(BOUNDED))[0] ?? { minOffset: floor, messages: 0 }
      run.guardUnlessUndone(purge, () => {
        if (minOffset < floor) {
          throw new Violation('rollback', `${BOUNDED} starts at ${minOffset} after a purge to ${floor}`)
        }
      })
      run.guardUnlessUndone(run.setUp, () => {
        if (messages > BACKLOG_MESSAGES) {
          throw new Violation('quota', `${BOUNDED} has ${messages} messages, above its backlog limit`)
        }
      })
      const page = await pullStored(connection, driver.nodeAddress(), queue, minOffset, 32)
      for (const { body } of page) run.finish(run.idOf(body) ?? '')
      const last = page.at(-1)
      if (last === undefined) return
      // Protected messages keep the log from expiring, so the last purge leaves none.
      const queueOffset = run.isStopped ? last.queueOffset + 1 : random.integer(minOffset, last.queueOffset + 1)
      const fromMs = driver.nowMs()
      await admin.purgeTopic(BOUNDED, { broker, queueId: 0, queueOffset })
      driver.note(`the purge of ${BOUNDED} to ${queueOffset} is acknowledged`)
      if (queueOffset >= purged.queueOffset) purged = { queueOffset, fromMs, untilMs: driver.nowMs() }
    }

    let dueMs = 0
    let isPurging = false
    function purgeIfDue(): void {
      if (isPurging || driver.nowMs() < dueMs) return
      isPurging = true
      const ended = (): void => {
        dueMs = driver.nowMs() + PURGE_INTERVAL_MS
        isPurging = false
      }
      checkAndPurge().then(ended, ended)
    }

    /** What keeps the topic from having settled, if anything. */
    async function unsettled(topic: string): Promise<Violation | undefined> {
      const [storage] = await admin.topicStorage(topic)
      const minimums = (await admin.topicStats(topic)).map(({ minOffset }) => withoutEarlyGap(minOffset))
      // A minimum beyond the gap of a recovery shows only how many messages were removed after that gap.
      const removed = minimums.reduce((sum, minimum) => sum + (minimum % GAP_STEP), 0)
      const { bytes = 0, deleted = [] } = storage ?? {}
      const { messages, causes } = deleted[0] ?? { messages: 0, causes: [] as string[] }
      if (topic === TRIMMED && bytes > MAX_BYTES) {
        return new Violation('progress', `${topic} stays above its size limit`)
      }
      const isExact = topic === UNLIMITED || causes.every((cause) => cause === 'purge' || cause === 'bytes')
      const isComplete = isExact && minimums.every((minimum) => minimum < GAP_STEP)
      if (messages === removed || (messages > removed && !isComplete)) return undefined
      return new Violation('queue', `${removed} messages of ${topic} were removed, but ${messages} were counted`)
    }

    return {
      async send(id, sender) {
        purgeIfDue()
        const chosen = TOPIC_BY_SENDER[sender] ?? BOUNDED
        const topic = chosen === AGED && !hasAged ? UNLIMITED : chosen
        if (topic === BOUNDED) return sendBounded(id)
        run.finish(id)
        const stored = await producer.send({ topic, body: bodyOf(id) })
        if (topic === AGED) aged.acknowledged(id)
        return stored
      },
      isBusy() {
        purgeIfDue()
        return isPurging || aged.isBusy
      },
      unfinished: () => (pendingMessages === 0 ? [] : [`${pendingMessages} pending messages of ${BOUNDED}`]),
      async check(address) {
        const { losses = [] } = exemptions
        if (driver.skipsCheck('topic limits', mayBeUndone(losses, run.setUp))) return
        const floor = mayBeUndone(losses, purged) ? 0 : purged.queueOffset
        const [first] = await driver.retry(() => pullStored(connection, address ?? driver.nodeAddress(), queue, 0, 1))
        if (first !== undefined && first.queueOffset < floor) {
          throw new Violation(
            'rollback',
            `${address} shows ${BOUNDED} from ${first.queueOffset} after a purge to ${floor}`,
          )
        }
        for (const topic of [BOUNDED, TRIMMED, UNLIMITED]) {
          for (let attempt = 0; ; attempt++) {
            const problem = await driver.retry(() => unsettled(topic))
            if (!problem) break
            if (attempt === SETTLE_ATTEMPTS) throw problem
            await driver.sleep(200)
          }
        }
      },
    }
  },
}

/** The simulator lets a queue skip from 1 to `GAP_STEP`. The gap of a recovery ends much later. */
const withoutEarlyGap = (queueOffset: number): number =>
  Math.floor(queueOffset / GAP_STEP) === 1 ? queueOffset - GAP_STEP + 1 : queueOffset
