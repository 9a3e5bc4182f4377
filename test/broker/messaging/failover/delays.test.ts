import { describe, expect, test } from 'vitest'
import type { StoredMessage } from '../../../../src/message/record.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { DELAYS_MS, sendHeader } from '../../../gateway/remoting/bindings/harness.ts'
import { explore, failureModes, type Scenario } from './explore.ts'
import { expectDeliveredOnceOnTime, messagesEntry, topicEntry } from './expectations.ts'
import type { Group } from './group.ts'

const SCHEDULE = 'SCHEDULE_TOPIC_XXXX'
const TIMER = 'rmq_sys_wheel_timer'

const levels = new Map([
  ['first', 1],
  ['longer', 2],
  ['second', 1],
])

/** Sends messages with two delay levels. */
async function sendAll(group: Group): Promise<void> {
  for (const [text, level] of levels) {
    const properties = `DELAY\u0001${level}\u0002UNIQ_KEY\u0001${text}\u0002`
    await group.request(RequestCode.SEND_MESSAGE, sendHeader('T', { properties }), text)
  }
}

/** Plain delayed delivery. */
const delayed: Scenario<undefined> = {
  initialEntries: [topicEntry('T')],
  async run(group) {
    await sendAll(group)
    await group.wait(8_000)
    return undefined
  },
  check(group) {
    const { log } = group.leader.harness
    const delivered = log.messages('T', 0)
    for (const level of new Set(levels.values())) {
      const pending = log.messages(SCHEDULE, level - 1)
      const texts = [...levels].flatMap(([text, messageLevel]) => (messageLevel === level ? [text] : []))
      expect(new Set(pending.map(textOf))).toEqual(new Set(texts))
      expectDeliveredOnceOnTime({
        pending,
        delivered: delivered.filter((message) => texts.includes(textOf(message))),
        dueMs: ({ storeTimestampMs }) => storeTimestampMs + (DELAYS_MS[level - 1] ?? 0),
        failovers: group.failovers,
      })
    }
  },
}

/** Retention rewrites all pending messages. A leader that fails midway leaves the rewrite unfinished. */
const rewritten: Scenario<undefined> = {
  ...delayed,
  async run(group) {
    await sendAll(group)
    await group.wait(200)
    group.leader.harness.schedule.delays.current?.rewriteBefore(Infinity).catch(() => undefined)
    await group.wait(8_000)
    if (group.failovers === 0) expect(group.leader.harness.log.messages(TIMER, 0)).toHaveLength(levels.size)
    return undefined
  },
}

/** A consumer sends each message back until it has been retried twice and reaches the dead-letter topic. */
const retried: Scenario<undefined> = {
  initialEntries: [topicEntry('T'), messagesEntry('T', ['again', 'hopeless'])],
  async run(group) {
    const sendBack = (offset: number, overrides: object) =>
      group.request(RequestCode.CONSUMER_SEND_MSG_BACK, {
        group: 'CG',
        offset,
        delayLevel: 1,
        maxReconsumeTimes: 2,
        ...overrides,
      })
    for (const message of group.leader.harness.log.messages('T', 0)) {
      const reply = await sendBack(message.offset, textOf(message) === 'hopeless' ? { delayLevel: -1 } : {})
      expect(reply.code).toBe(0)
    }
    let seen = 0
    for (let passed = 0; passed < 9_000; passed += 200) {
      await group.wait(200)
      const delivered = group.leader.harness.log.messages('%RETRY%CG', 0)
      for (const { offset } of delivered.slice(seen)) expect((await sendBack(offset, {})).code).toBe(0)
      seen = delivered.length
    }
    return undefined
  },
  check(group) {
    const { log } = group.leader.harness
    expectDeliveredOnceOnTime({
      pending: log.messages(SCHEDULE, 0),
      delivered: log.messages('%RETRY%CG', 0),
      dueMs: ({ storeTimestampMs }) => storeTimestampMs + (DELAYS_MS[0] ?? 0),
      failovers: group.failovers,
    })
    const dead = log.messages('%DLQ%CG', 0).map((message) => `${textOf(message)} ${message.reconsumeTimes}`)
    expect(new Set(dead)).toEqual(new Set(['again 3', 'hopeless 1']))
    if (group.failovers === 0) expect(dead).toHaveLength(2)
  },
}

const textOf = ({ body }: StoredMessage): string => body.toString()

describe.each(failureModes)('when %s between any two steps', (how) => {
  test('a delayed message is delivered exactly once and on time', async () => {
    const { steps } = await explore(delayed, how)
    expect(new Set(steps.map(({ action }) => action))).toEqual(
      new Set(['propose', 'commit', 'notify', 'respond', 'read']),
    )
  })

  test('a delayed message rewritten by retention is delivered exactly once and on time', async () => {
    const { steps } = await explore(rewritten, how)
    expect(steps.length).toBeGreaterThan(30)
  })

  test('a sent-back message is redelivered once per retry, on time, and ends in the dead-letter topic', async () => {
    const { steps } = await explore(retried, how)
    expect(steps.length).toBeGreaterThan(30)
  })
})
