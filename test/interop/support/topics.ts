import assert from 'node:assert/strict'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { leaderAddress } from './raftmq.ts'
import type { Context } from './scenario.ts'

/**
 * Creates a topic with four queues. Call it before starting a stock consumer, which retries a missing route only after
 * 30 s.
 */
export async function createTopic({ target }: Context, topic: string, attributes = ''): Promise<void> {
  const queues = { readQueueNums: '4', writeQueueNums: '4', perm: '6', topicFilterType: 'SINGLE_TAG' }
  const rest = { defaultTopic: 'TBW102', topicSysFlag: '0', order: 'false', attributes }
  const { code, remark } = await sendRaw(await leaderAddress(target.namesrv), 17, { topic, ...queues, ...rest })
  assert.equal(code, 0, remark ?? '')
}
