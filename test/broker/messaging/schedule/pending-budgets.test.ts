import { expect, test } from 'vitest'
import { outcomeUnknown } from '../../../../src/broker/foundation/replication/proposal-outcomes.ts'
import { ResponseCode } from '../../../../src/remoting/codes.ts'
import { sendHeader } from '../../../gateway/remoting/bindings/harness.ts'
import { wait, withTopic } from '../../../gateway/remoting/bindings/topic-harness.ts'

const MiB = 2 ** 20

test.each(['waits for the log', 'has timed out'])('a measurement keeps the charge of a send that %s', async (state) => {
  const waiting: (() => void)[] = []
  const harness = withTopic(1, {
    options: { maxPendingMessageBytes: 4 * MiB },
    context: {
      replica: { status: () => ({ lastIndex: 1 }) },
      machine: { appliedIndex: 0, whenApplied: () => new Promise<void>((resolve) => waiting.push(resolve)) },
    },
  })
  const { log } = harness
  const records = log.records.bind(log)
  log.records = (drafts, done) => {
    if (state === 'has timed out') done(outcomeUnknown('timed out waiting for a quorum'), undefined)
    waiting.push(() => records(drafts, state === 'has timed out' ? () => undefined : done))
  }
  const send = (bytes: number) =>
    harness.send(10, sendHeader('T', { properties: 'TIMER_DELAY_SEC\u00013600\u0002' }), Buffer.alloc(bytes))

  send(2 * MiB)
  await wait(harness, 3_000)
  expect(send(2 * MiB)).toMatchObject([{ remark: expect.stringContaining('the scheduledMessages budget') }])

  // Once it is stored, it must not count twice.
  log.records = records
  for (const proceed of waiting) proceed()
  await wait(harness, 3_000)
  expect(send(MiB / 4)).toMatchObject([{ code: ResponseCode.SUCCESS }])
  await harness.services.close()
})
