import { describe, expect, test } from 'vitest'
import { findProperty } from '../../../../src/message/properties.ts'
import type { StoredMessage } from '../../../../src/message/record.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { sendHeader } from '../../../gateway/remoting/bindings/harness.ts'
import { expectDeliveredOnceOnTime, topicEntry } from './expectations.ts'
import { explore, failureModes, type Scenario } from './explore.ts'
import type { Group } from './group.ts'

const TIMER = 'rmq_sys_wheel_timer'

const delaysMs = new Map([
  ['first', 3_000],
  ['with-it', 3_000],
  ['recalled', 3_700],
  ['beside-it', 3_700],
  ['last', 4_500],
])

/** Timer messages that are all sent before any is due. One is recalled, and retention rewrites them all. */
const timed: Scenario<undefined> = {
  initialEntries: [topicEntry('T')],
  async run(group) {
    const startMs = group.clock.nowMs()
    let recallHandle: unknown
    for (const [text, delayMs] of delaysMs) {
      const properties = `TIMER_DELIVER_MS\u0001${startMs + delayMs}\u0002UNIQ_KEY\u0001${text}\u0002`
      const { code, fields } = await group.request(RequestCode.SEND_MESSAGE, sendHeader('T', { properties }), text)
      expect(code).toBe(0)
      if (text === 'recalled') recallHandle = fields['recallHandle']
    }
    await group.wait(300)
    rewriteAll(group)
    await group.wait(200)
    expect(
      (await group.request(RequestCode.RECALL_MESSAGE, { topic: 'T', recallHandle: String(recallHandle) })).code,
    ).toBe(0)
    await group.wait(7_000)
    return undefined
  },
  check(group) {
    const { log, timerIndex } = group.leader.harness
    const waiting = log.messages(TIMER, 0).filter((message) => !isRolled(message))
    expect(new Set(waiting.map(textOf))).toEqual(new Set(delaysMs.keys()))
    expectDeliveredOnceOnTime({
      pending: waiting.filter((message) => textOf(message) !== 'recalled'),
      delivered: log.messages('T', 0),
      dueMs: ({ properties }) => Number(findProperty(properties, 'TIMER_OUT_MS')),
      failovers: group.failovers,
    })
    expect(timerIndex.pending.size).toBe(0)
    if (group.failovers === 0) expect(log.messages(TIMER, 0).filter(isRolled)).toHaveLength(delaysMs.size)
  },
}

/** Starts the rewrite that precedes deleting the whole log. A leader that fails midway leaves it unfinished. */
function rewriteAll(group: Group): void {
  const { harness } = group.leader
  const end = harness.log.messages(TIMER, 0).at(-1)?.offset ?? 0
  harness.timers.rewriteBefore(end + 1).catch(() => undefined)
}

const isRolled = ({ properties }: StoredMessage): boolean => findProperty(properties, 'TIMER_ROLL_TIMES') !== undefined

const textOf = ({ body }: StoredMessage): string => body.toString()

describe.each(failureModes)('when %s between any two steps', (mode) => {
  test('a timer message is delivered exactly once and on time, unless it was recalled', async () => {
    const { steps } = await explore(timed, mode)
    expect(steps.length).toBeGreaterThan(30)
  })
})
