/** Runs one script on a compacted topic of a stock broker and of RaftMQ, and compares what remains. */
import assert from 'node:assert/strict'
import { runRaftmq } from '../../../testkit/raftmq-up.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { pullFields } from '../differential/pulls.ts'
import { recordsIn } from '../differential/records.ts'
import { sendFields } from '../differential/sends.ts'
import { ClientError, Driver } from '../support/driver.ts'
import { leaderAddress, startRaftmq } from '../support/raftmq.ts'
import { type Context, type Scenario, until } from '../support/scenario.ts'
import { startStock } from '../support/stock.ts'
import { closeAll, startAll } from '../support/target.ts'
import { createTopic } from '../support/topics.ts'

const schedule = 'compactionScheduleInternal=1000'
/** A stock broker never compacts the file that it is writing, so its files are small and further keys fill them. */
const stockFiles = ['compactionMappedFileSize=23000', 'compactionCqMappedFileSize=4600', 'maxOffsetMapSize=1048576']
const FILLERS = 60
/** `keys=body`, from queue offset 0 on. */
const script = ['a=1', 'b=1', 'a=2', 'a b=1', 'c=1', 'b=2', 'd=1', 'c=2']

export const compaction: readonly Scenario[] = [
  {
    name: 'a compacted topic keeps the same messages at the same offsets as on a stock broker',
    skip: (target) => (target.name === 'raftmq' ? undefined : 'the stock broker is the reference'),
    isLong: true,
    timeoutMs: 300_000,
    async run(context) {
      const targets = await startAll([
        () => startRaftmq({ settings: [schedule] }),
        () => startStock({ properties: [schedule, ...stockFiles] }),
      ])
      try {
        const [raftmq, stock] = await Promise.all(targets.map((target) => runAgainst({ ...context, target })))
        const survivors = ['2:a=2', '3:a b=1', '5:b=2', '6:d=1', '7:c=2']
        const expected = {
          survivors,
          consumed: survivors,
          belowFirst: '0 2:a=2',
          withoutKey: '13 Required message key is missing',
          blankKey: '13 Required message key is missing',
          changedPolicy: 1,
          emptyBodyFromJava: 13,
          inGap: '0 5:b=2',
          maxOffset: String(script.length + FILLERS),
        }
        // The differences are listed in docs/compatibility.md. A stock broker fails on an empty body, so it cannot
        // delete a key.
        assert.deepEqual(
          { stock, raftmq },
          {
            stock: { ...expected, emptyBody: '1', minOffset: '2' },
            raftmq: { ...expected, emptyBody: '0', minOffset: '0' },
          },
        )
      } finally {
        await closeAll(targets)
      }
    },
  },
  {
    name: 'the stock Java client deletes a key of a compacted topic with the TOMBSTONE property',
    skip: (target) => (target.name === 'raftmq' ? undefined : 'the property is an extension'),
    async run(context) {
      const topic = context.name('tombstones')
      await createTopic(context, topic, '+cleanup.policy=COMPACTION,+delete.retention.ms=0')
      const driver = await context.driver({ release: 'client-5.5' })
      await driver.call('producer', { id: 'p', group: context.name('p-tombstones'), timeoutMs: 30_000 })
      const message = { topic, shards: 1 }
      await driver.send('p', { ...message, keys: 'deleted', body: 'value' })
      await driver.send('p', { ...message, keys: 'deleted', body: '-', 'prop.TOMBSTONE': 'true' })
      await driver.send('p', { ...message, keys: 'kept', body: 'value' })
      await runRaftmq(['topic', 'compact', topic, '-n', context.target.namesrv])
      await driver.call('push', { id: 'c', group: context.name('c-tombstones'), topic })
      const received = (): string[] => driver.received('c').map(({ queueOffset, keys }) => `${queueOffset}:${keys}`)
      await until('the survivor', () => received().length > 0, received)
      assert.deepEqual([...new Set(received())], ['2:kept'])
    },
  },
]

const texts = (fields: object): Record<string, string> =>
  Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, String(value)]))

async function runAgainst(context: Context) {
  const { namesrv } = context.target
  const topic = 'compacted'
  const address = await leaderAddress(namesrv)
  await createTopic(context, topic, '+cleanup.policy=COMPACTION')
  const send = async (keys: string | undefined, body: string): Promise<string> => {
    const properties = keys === undefined ? '' : `KEYS\u0001${keys}\u0002`
    const { code, remark } = await sendRaw(address, 10, texts({ ...sendFields, topic, properties }), body)
    return `${code} ${remark}`
  }
  const pull = async (queueOffset: number) => {
    const fields = { ...pullFields, consumerGroup: 'raw', topic, queueOffset }
    const { code, extFields, body } = await sendRaw(address, 11, texts(fields))
    const records = recordsIn(body).filter((record) => record.queueOffset < script.length)
    const lines = records.map((record) => `${record.queueOffset}:${record.properties.get('KEYS')}=${record.body}`)
    return { code, extFields, lines }
  }

  for (const [keys, body = ''] of script.map((pair) => pair.split('='))) await send(keys, body)
  // Otherwise a rejected send would show only as a maximum offset that is too low, which looks like a loss.
  for (let at = 0; at < FILLERS; at++) assert.match(await send(`filler${at}`, 'x'.repeat(1_000)), /^0 /)
  let first = await pull(0)
  await until(
    'the compaction',
    async () => {
      first = await pull(0)
      return first.lines.length === 5
    },
    () => first,
  )
  const { lines: survivors, extFields } = first
  const inGap = await pull(4)
  const change = { topic, defaultTopic: 'TBW102', readQueueNums: 4, writeQueueNums: 4, perm: 6, order: false }
  const changed = texts({ ...change, topicFilterType: 'SINGLE_TAG', attributes: '+cleanup.policy=DELETE' })

  const driver = await Driver.start({ release: 'client-5.5', namesrv })
  try {
    await driver.call('producer', { id: 'p', group: 'producers', timeoutMs: 30_000 })
    await driver.call('push', { id: 'c', group: 'consumers', topic })
    const consumed = (): string[] => [
      ...new Set(
        driver
          .received('c')
          .filter(({ queueOffset }) => queueOffset < script.length)
          .map(({ queueOffset, keys, body }) => `${queueOffset}:${keys}=${body ?? ''}`),
      ),
    ]
    await until('the survivors', () => consumed().length >= survivors.length, consumed)
    const emptyBodyFromJava = await driver.send('p', { topic, keys: 'a', body: '' }).then(
      ([sent]) => sent?.error?.code,
      (error: unknown) => error instanceof ClientError && error.failure.code,
    )
    return {
      survivors,
      consumed: consumed().sort(),
      belowFirst: `${first.code} ${survivors[0]}`,
      inGap: `${inGap.code} ${inGap.lines[0]}`,
      minOffset: extFields?.['minOffset'],
      maxOffset: extFields?.['maxOffset'],
      withoutKey: await send(undefined, 'x'),
      blankKey: await send(' ', 'x'),
      emptyBody: (await send('a', '')).split(' ')[0],
      changedPolicy: (await sendRaw(address, 17, changed)).code,
      emptyBodyFromJava,
    }
  } finally {
    await driver.close()
  }
}
