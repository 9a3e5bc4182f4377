import { expect, test } from 'vitest'
import { sendHeader } from '../../../gateway/remoting/bindings/harness.ts'
import { wait, withTopic } from '../../../gateway/remoting/bindings/topic-harness.ts'
import { COMMIT, endHeader, sendHalf, texts } from '../transaction/transaction-fixture.ts'

test('rewrites each pending delayed, timer and half message once, and still delivers them on time', async () => {
  const harness = withTopic()
  const { schedule, store } = harness
  schedule.start()
  await wait(harness, 100)
  const send = (text: string, properties: string) =>
    harness.sendRequest(
      10,
      sendHeader('T', { queueId: 1, properties: `${properties}\u0002UNIQ_KEY\u0001${text}\u0002` }),
      text,
    )
  await send('level', 'DELAY\u00012')
  await send('timer', 'TIMER_DELAY_SEC\u00016')
  const half = await sendHalf(harness)
  const end = store.endOffset
  for (let passes = 0; passes < 2; passes++) {
    expect(await schedule.rewriteBefore(end)).toBe(Infinity)
    expect(schedule.rewrittenBytes).toBe(store.endOffset - end)
  }
  expect((await harness.sendRequest(37, endHeader(half, COMMIT))).code).toBe(0)
  await wait(harness, 4_900)
  expect(texts(harness, 'T', 1)).toEqual(['paid'])
  await wait(harness, 1_200)
  expect(texts(harness, 'T', 1)).toEqual(['paid', 'level', 'timer'])
})
