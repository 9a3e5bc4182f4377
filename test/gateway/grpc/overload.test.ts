/** Sends that have waited too long to be read. The official SDKs retry `TOO_MANY_REQUESTS` after a pause. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { brokerError } from '../../../src/broker/foundation/common/errors.ts'
import { LocalProposals } from '../../../src/broker/foundation/replication/proposals.ts'
import { outcomeUnknown } from '../../../src/broker/foundation/replication/proposal-outcomes.ts'
import { fromMs } from '../../../src/gateway/grpc/protocol.ts'
import { InputWait } from '../../../src/net/input-wait.ts'
import { message } from '../../../testkit/grpc-client.ts'
import { opened } from '../../support/open.ts'
import { grpcCluster } from './harness.ts'

const HOUR_MS = 3_600_000

test('refuses overdue sends as not stored, unless an earlier attempt had an unknown outcome', async () => {
  onTestFinished(() => void vi.restoreAllMocks())
  const properties = { brokerFastFailureEnable: 'true', waitTimeMillsInSendQueue: '60000' }
  const grpc = opened(await grpcCluster({ nodes: 1, properties }))
  const topic = await grpc.topic()
  const client = grpc.connect()
  const send = (messageId: string, ageMs = HOUR_MS) =>
    client.send(message(topic, 'm', { messageId, bornTimestamp: fromMs(Date.now() - ageMs) }))

  // The gateway repeats an attempt with an unknown outcome, until one fails for good.
  const records = vi.spyOn(LocalProposals.prototype, 'records')
  for (const error of [outcomeUnknown('timed out'), brokerError('BROKER_REJECTED', 'refused')]) {
    records.mockImplementationOnce((_drafts, done, _when, receipt) => {
      receipt?.resolved()
      done(error, undefined)
    })
  }
  expect(await send('UNKNOWN', 0)).toMatchObject({ code: 'PROXY_TIMEOUT' })

  vi.spyOn(InputWait.prototype, 'isBehind', 'get').mockReturnValue(true)
  expect(await send('NEW')).toMatchObject({ code: 'TOO_MANY_REQUESTS', details: expect.stringContaining('not stored') })
  expect(await send('UNKNOWN')).toMatchObject({
    code: 'PROXY_TIMEOUT',
    details: expect.not.stringContaining('not stored'),
  })
  // A timestamp in the future counts as the present, however slow the machine is.
  expect(await send('RECENT', -HOUR_MS)).toMatchObject({
    code: 'OK',
    replies: [{ entries: [{ messageId: 'RECENT' }] }],
  })
  expect(records).toHaveBeenCalledTimes(3)
})
