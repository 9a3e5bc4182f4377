/** Priority topics (RIP-80). The expectations hold for a stock broker too: `--target stock`. */
import assert from 'node:assert/strict'
import { decodeRecords } from '../../../src/message/record.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { leaderAddress } from '../support/raftmq.ts'
import { pause, type Scenario } from '../support/scenario.ts'
import { createTopic } from '../support/topics.ts'

export const priority: readonly Scenario[] = [
  {
    name: 'a priority selects the queue, and POP returns higher priorities first',
    timeoutMs: 180_000,
    async run(context) {
      const topic = context.name('priority')
      const group = context.name('c-priority')
      const leader = await leaderAddress(context.target.namesrv)
      await createTopic(context, topic, '+message.type=PRIORITY')
      const config = JSON.stringify({ groupName: group, attributes: { '+priority.factor': '100' } })
      assert.equal((await sendRaw(leader, RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, {}, config)).code, 0)

      const driver = await context.driver({ release: 'client-5.5' })
      await driver.call('producer', { id: 'p', group: context.name('p-priority') })
      const queueIds: unknown[] = []
      for (const [at, level] of [1, 0, 3, 2, 9, 0, 2, 1].entries()) {
        const [sent] = await driver.send('p', { topic, body: `${level}#${at}`, priority: level })
        queueIds.push(sent?.queueId)
      }
      assert.deepEqual(queueIds, [1, 0, 3, 2, 3, 0, 2, 1])
      // Queues are built after the response to a send, in log order.
      const lastQueue = { topic, queueId: '1' }
      while ((await sendRaw(leader, RequestCode.GET_MAX_OFFSET, lastQueue)).extFields?.['offset'] !== '2') {
        await pause(100)
      }

      const pop = async (): Promise<string> => {
        const selection = { consumerGroup: group, topic, queueId: '-1', maxMsgNums: '3', initMode: '0' }
        const times = { invisibleTime: '600000', pollTime: '0', bornTime: String(Date.now()) }
        const { body } = await sendRaw(leader, RequestCode.POP_MESSAGE, { ...selection, ...times })
        return decodeRecords(body)
          .map((record) => record.body.toString())
          .join(' ')
      }
      assert.deepEqual([await pop(), await pop(), await pop()], ['3#2 9#4 2#3', '2#6 1#0 1#7', '0#1 0#5'])
    },
  },
]
